// Tests the AWS SDK for Go v2 against AWS_ENDPOINT_URL: objects, ranges, multipart uploads, pagination, copies, presigned
// URLs and deletes. Prints `all checks passed` on success.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/feature/s3/manager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

const odd = "odd key/+ %20 ünï/日本?&=#"

var (
	ctx    = context.Background()
	bucket = aws.String("sdk-go")
	client = s3.New(s3.Options{
		Credentials: credentials.NewStaticCredentialsProvider(
			os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), ""),
		EndpointResolver: s3.EndpointResolverFromURL(os.Getenv("AWS_ENDPOINT_URL")),
		Region:           "us-east-1",
		Retryer:          aws.NopRetryer{},
		UsePathStyle:     true,
	})
)

func check(description string, ok bool) {
	if !ok {
		log.Fatalln("check failed:", description)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatalln(err)
	}
	return value
}

func random(length int) []byte {
	body := make([]byte, length)
	rand.Read(body)
	return body
}

func put(key string, body []byte) {
	must(client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: bucket, Key: &key, Body: bytes.NewReader(body), Metadata: map[string]string{"grower": "Müller"},
	}))
}

func get(key string, part *string) []byte {
	object := must(client.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: &key, Range: part}))
	defer object.Body.Close()
	return must(io.ReadAll(object.Body))
}

func objects() {
	body := random(100_000)
	put(odd, body)
	check("body", bytes.Equal(get(odd, nil), body))
	check("range", bytes.Equal(get(odd, aws.String("bytes=99990-99994")), body[99_990:99_995]))
	head := must(client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: bucket, Key: aws.String(odd)}))
	check("metadata is returned as an encoded word", head.Metadata["grower"] == "=?UTF-8?B?TcO8bGxlcg==?=")

	large := random(10<<20 + 1)
	uploader := manager.NewUploader(client)
	must(uploader.Upload(ctx, &s3.PutObjectInput{Bucket: bucket, Key: aws.String("parts"), Body: bytes.NewBuffer(large)}))
	back := manager.NewWriteAtBuffer(nil)
	must(manager.NewDownloader(client).Download(ctx, back, &s3.GetObjectInput{Bucket: bucket, Key: aws.String("parts")}))
	check("parts", bytes.Equal(back.Bytes(), large))

	// PathEscape does not escape a plus sign, which S3 reads as a space in the source of a copy.
	source := aws.String(*bucket + "/" + strings.ReplaceAll(url.PathEscape(odd), "+", "%2B"))
	must(client.CopyObject(ctx, &s3.CopyObjectInput{Bucket: bucket, Key: aws.String("copy"), CopySource: source}))
	check("copy", bytes.Equal(get("copy", nil), body))
}

func presigned() {
	presigner, key := s3.NewPresignClient(client), aws.String("presigned")
	putRequest := must(presigner.PresignPutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: key}))
	request := must(http.NewRequest(putRequest.Method, putRequest.URL, strings.NewReader("presigned body")))
	check("presigned PUT", must(http.DefaultClient.Do(request)).StatusCode == http.StatusOK)
	getRequest := must(presigner.PresignGetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: key}))
	check("presigned GET", string(must(io.ReadAll(must(http.Get(getRequest.URL)).Body))) == "presigned body")
}

func pagesAndDeletes() {
	for number := 0; number < 25; number++ {
		put(fmt.Sprintf("many/%02d", number), nil)
	}
	var all []types.ObjectIdentifier
	sevenEach := func(options *s3.ListObjectsV2PaginatorOptions) { options.Limit = 7 }
	pages := s3.NewListObjectsV2Paginator(client, &s3.ListObjectsV2Input{Bucket: bucket}, sevenEach)
	for pages.HasMorePages() {
		for _, object := range must(pages.NextPage(ctx)).Contents {
			all = append(all, types.ObjectIdentifier{Key: object.Key})
		}
	}
	check("every key is listed once", len(all) == 25+4)
	_, err := client.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: bucket})
	message := "BucketNotEmpty: The bucket that you tried to delete is not empty."
	check("deleting a non-empty bucket fails with a message", err != nil && strings.HasSuffix(err.Error(), message))
	result := must(client.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: bucket, Delete: &types.Delete{Objects: all}}))
	check("deleted", len(result.Deleted) == len(all) && len(result.Errors) == 0)
	must(client.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: bucket}))
}

func main() {
	must(client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket}))
	objects()
	presigned()
	_, err := client.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: aws.String("nothing")})
	var missing *types.NoSuchKey
	check("a missing key returns a typed NoSuchKey error", errors.As(err, &missing))
	pagesAndDeletes()
	fmt.Println("all checks passed")
}
