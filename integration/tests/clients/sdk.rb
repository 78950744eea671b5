# Tests the AWS SDK for Ruby v3 against AWS_ENDPOINT_URL: objects, ranges, multipart uploads, pagination, copies,
# presigned URLs and deletes. Prints `all checks passed` on success.

require 'aws-sdk-s3'
require 'net/http'

def check(description, actual, expected = true)
  raise "#{description}: expected #{expected.inspect}, got #{actual.inspect}" unless actual == expected
end

# Returns the body as a binary string.
def read(object, **options)
  object.get(**options).body.read.b
end

def fails(error, message)
  yield
rescue error => e
  check('error message', e.message, message)
else
  raise "expected #{error}, but the request succeeded"
end

Errors = Aws::S3::Errors
KEY = 'odd key/+ %20 ünï/日本?&=#'.freeze
# Older releases do not read AWS_ENDPOINT_URL themselves.
client = Aws::S3::Client.new(endpoint: ENV.fetch('AWS_ENDPOINT_URL'), force_path_style: true, retry_limit: 0)
bucket = Aws::S3::Resource.new(client: client).bucket('sdk-ruby')
check('bucket exists before creation', bucket.exists?, false)
bucket.create

body = Random.bytes(100_000)
object = bucket.object(KEY)
object.put(body: body, content_type: 'application/x-wine', metadata: { 'grower' => 'Müller' })
check('type', object.content_type, 'application/x-wine')
# Non-ASCII metadata is returned as an RFC 2047 encoded word.
check('metadata', object.metadata, { 'grower' => "=?UTF-8?B?#{['Müller'].pack('m0')}?=" })
check('body', read(object) == body)
check('range', read(object, range: 'bytes=99990-99994') == body[99_990, 5])

large = Random.bytes((10 << 20) + 1)
parts = bucket.object('parts')
parts.upload_stream(part_size: 5 << 20) { |stream| stream.binmode.write(large) }
check('parts', parts.etag[/-\d+/], '-3')
check('multipart body', read(parts) == large)
bucket.object('copy').copy_from(object)
check('copy', read(bucket.object('copy')) == body)
bucket.object('copied parts').copy_from(parts, multipart_copy: true, content_length: large.length)
check('multipart copy', read(bucket.object('copied parts')) == large)

25.times { |number| bucket.object(format('many/%02d', number)).put(body: 'm') }
pages = client.list_objects_v2(bucket: bucket.name, prefix: 'many/', max_keys: 7)
pages = pages.map { |page| page.contents.map(&:key) }
check('pages', pages.map(&:length), [7, 7, 7, 4])
check('keys', pages.flatten, (0...25).map { |number| format('many/%02d', number) })

presigned = bucket.object('presigned')
put_url = URI(presigned.presigned_url(:put))
response = Net::HTTP.start(put_url.host, put_url.port) { |http| http.put(put_url.request_uri, 'presigned body') }
check('presigned PUT', response.code, '200')
check('presigned GET', Net::HTTP.get(URI(presigned.presigned_url(:get))), 'presigned body')

fails(Errors::NoSuchKey, 'The specified key does not exist.') { bucket.object('nothing').get }
fails(Errors::BucketNotEmpty, 'The bucket that you tried to delete is not empty.') { bucket.delete }
bucket.objects.batch_delete!
check('remaining objects', bucket.objects.count, 0)
bucket.delete
check('bucket exists after deletion', bucket.exists?, false)
puts 'all checks passed'
