// The AWS SDK for JavaScript with only endpoint, region and key set. It puts the bucket into the host name.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import dns from 'node:dns';
import { createRequire } from 'node:module';

// Not every system resolves the names below localhost.
const lookup = dns.lookup;
dns.lookup = (name, ...rest) => lookup(name.endsWith('.localhost') ? '127.0.0.1' : name, ...rest);

const require = createRequire(new URL('../../../target/clients/', import.meta.url));
const { S3, PutObjectCommand } = require('@aws-sdk/client-s3');
const { Upload } = require('@aws-sdk/lib-storage');
const { createPresignedPost } = require('@aws-sdk/s3-presigned-post');
const { getSignedUrl } = require('@aws-sdk/s3-request-presigner');

const endpoint = process.env.S3_ENDPOINTS.split(' ')[0].replace('127.0.0.1', 'localhost');
const client = new S3({ endpoint, region: 'us-east-1' });
const Bucket = 'javascript';
const read = async (Key) => Buffer.from(await (await client.getObject({ Bucket, Key })).Body.transformToByteArray());

await client.createBucket({ Bucket });
const large = randomBytes(12_000_000);
const { Location } = await new Upload({ client, params: { Bucket, Key: 'a/large', Body: large } }).done();
assert.equal(Location, `${endpoint.replace('//', '//javascript.')}/a/large`);
await client.copyObject({ Bucket, Key: 'copy', CopySource: `${Bucket}/a/large` });
assert.ok(large.equals(await read('copy')));

const url = await getSignedUrl(client, new PutObjectCommand({ Bucket, Key: 'link', Metadata: { owner: 'me' } }));
assert.equal((await fetch(url, { method: 'PUT', body: 'by link' })).status, 200);
assert.equal(String(await read('link')), 'by link');
assert.deepEqual((await client.headObject({ Bucket, Key: 'link' })).Metadata, { owner: 'me' });

const post = await createPresignedPost(client, { Bucket, Key: 'form' });
const form = new FormData();
for (const [name, value] of Object.entries(post.fields)) form.append(name, value);
form.append('file', new Blob([large]), 'large');
assert.equal((await fetch(post.url, { method: 'POST', body: form })).status, 204);
assert.ok(large.equals(await read('form')));

const keys = (await client.listObjectsV2({ Bucket })).Contents.map(({ Key }) => Key);
assert.deepEqual(keys, ['a/large', 'copy', 'form', 'link']);
await client.deleteObjects({ Bucket, Delete: { Objects: keys.map((Key) => ({ Key })) } });
await client.deleteBucket({ Bucket });
