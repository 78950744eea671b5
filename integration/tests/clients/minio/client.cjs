// Tests the `minio` package for Node.js: objects, ranges, multipart uploads, pagination, copies, presigned URLs and
// deletes. Prints `all checks passed` on success. The package is resolved from the working directory.
'use strict';

const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const { createRequire } = require('node:module');
const { Readable } = require('node:stream');
const { buffer } = require('node:stream/consumers');

const { Client, CopyDestinationOptions, CopySourceOptions } = createRequire(process.cwd() + '/')('minio');

const bucket = 'minio-js';
// The key has no plus sign: the package does not escape it in the source of a copy, where S3 reads it as a space.
const key = 'odd key/%20 ünï/日本?&=#';
const partSize = 5 << 20;
const { hostname, port } = new URL(process.env.AWS_ENDPOINT_URL);
const client = new Client({
  endPoint: hostname,
  port: Number(port),
  useSSL: false,
  accessKey: process.env.AWS_ACCESS_KEY_ID,
  secretKey: process.env.AWS_SECRET_ACCESS_KEY,
  partSize,
});
const read = async (name) => buffer(await client.getObject(bucket, name));
const names = async (...options) => (await client.listObjectsV2(bucket, ...options).toArray()).map(({ name }) => name);

async function objects() {
  const body = randomBytes(100_000);
  // For a non-ASCII value, the bytes that Node.js sends differ from those that the package signs.
  const grower = encodeURIComponent('Müller');
  await assert.rejects(client.putObject(bucket, key, body, { grower: 'Müller' }), { code: 'SignatureDoesNotMatch' });
  await client.putObject(bucket, key, body, { 'Content-Type': 'application/x-wine', grower });
  const { size, metaData } = await client.statObject(bucket, key);
  assert.deepEqual([size, metaData['content-type']], [body.length, 'application/x-wine']);
  assert.equal(decodeURIComponent(metaData.grower), 'Müller');
  assert((await read(key)).equals(body));
  const range = await buffer(await client.getPartialObject(bucket, key, 99_990, 5));
  assert(range.equals(body.subarray(99_990, 99_995)));

  const large = randomBytes(2 * partSize + 1);
  const pieces = function* () {
    for (let at = 0; at < large.length; at += 65_536) yield large.subarray(at, at + 65_536);
  };
  const { etag } = await client.putObject(bucket, 'parts', Readable.from(pieces()));
  assert.match(etag, /-[23]$/, 'expected the remainder in the last full part or in a part of its own');
  assert((await read('parts')).equals(large));

  const source = new CopySourceOptions({ Bucket: bucket, Object: key });
  await client.copyObject(source, new CopyDestinationOptions({ Bucket: bucket, Object: 'copy' }));
  assert((await read('copy')).equals(body));
  assert.equal((await client.statObject(bucket, 'copy')).metaData.grower, grower);
}

// The package requests pages of 1000 keys.
async function pages() {
  const many = Array.from({ length: 1001 }, (_, number) => `many/${String(number).padStart(4, '0')}`);
  const waiting = many.values();
  const worker = async () => {
    for (const name of waiting) await client.putObject(bucket, name, 'm');
  };
  await Promise.all(Array.from({ length: 8 }, worker));
  assert.deepEqual(await names('many/', true), many);
  const first = await client.listObjects(bucket, 'many/', true).toArray();
  assert.equal(first.length, many.length);
}

async function presigned() {
  const put = await client.presignedPutObject(bucket, 'presigned', 60);
  assert.equal((await fetch(put, { method: 'PUT', body: 'presigned body' })).status, 200);
  const get = await client.presignedGetObject(bucket, 'presigned', 60);
  assert.equal(await (await fetch(get)).text(), 'presigned body');
}

async function errorsAndDeletes() {
  await assert.rejects(client.getObject(bucket, 'nothing'), {
    code: 'NoSuchKey',
    key: 'nothing',
    message: 'The specified key does not exist.',
  });
  await assert.rejects(client.removeBucket(bucket), { code: 'BucketNotEmpty' });
  const all = await names('', true);
  assert.equal(all.length, 1001 + 4);
  assert.deepEqual(await client.removeObjects(bucket, all), []);
  assert.deepEqual(await names('', true), []);
  await client.removeBucket(bucket);
  assert.equal(await client.bucketExists(bucket), false);
}

async function main() {
  assert.equal(await client.bucketExists(bucket), false);
  await client.makeBucket(bucket);
  for (const step of [objects, pages, presigned, errorsAndDeletes]) await step();
  console.log('all checks passed');
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
