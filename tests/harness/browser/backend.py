"""The server side of the application in origins.test.mjs: sets up its bucket, and prints presigned requests as JSON."""

import json
import os
import sys

import boto3
from botocore.config import Config

endpoint, origin = sys.argv[1:]
s3 = boto3.client(
    "s3",
    endpoint_url=endpoint,
    region_name="us-east-1",
    aws_access_key_id=os.environ["S3_ACCESS_KEY"],
    aws_secret_access_key=os.environ["S3_SECRET_KEY"],
    config=Config(signature_version="s3v4"),
)


def presign(operation, key):
    return s3.generate_presigned_url(operation, {"Bucket": "uploads", "Key": key})


rule = {"AllowedOrigins": [origin], "AllowedMethods": ["GET", "PUT", "POST"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
s3.put_bucket_cors(Bucket="uploads", CORSConfiguration={"CORSRules": [rule]})
public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::uploads/public/*"}
s3.put_bucket_policy(Bucket="uploads", Policy=json.dumps({"Statement": [public]}))
jpeg = {"Content-Type": "image/jpeg"}
requests = {
    "put": presign("put_object", "put.jpg"),
    "get": presign("get_object", "put.jpg"),
    "page": presign("get_object", "public/page.html"),
    "form": s3.generate_presigned_post("uploads", "public/form.jpg", Fields=jpeg, Conditions=[jpeg]),
}
print(json.dumps(requests))
