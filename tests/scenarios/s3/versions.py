"""Versioning, object lock and lifecycle rules with boto3. Each call goes to the next node of S3_ENDPOINTS."""

import datetime
import itertools
import os
import urllib.request
from collections.abc import Callable

import boto3
from botocore.client import BaseClient
from botocore.config import Config
from botocore.exceptions import ClientError

CONFIG = Config(retries={"max_attempts": 0}, signature_version="s3v4")
NODES = itertools.cycle([boto3.client("s3", endpoint_url=url, config=CONFIG) for url in os.environ["S3_ENDPOINTS"].split()])


def s3() -> BaseClient:
    """A client of the next node."""
    return next(NODES)


def code(call: Callable[..., object], **arguments: object) -> str:
    """The code of the error that a call must end in."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    raise AssertionError(f"{arguments} succeeded")


def versions() -> None:
    """Versions and markers are listed in pages, and deleting the newer ones brings back the first."""
    bucket = {"Bucket": "versions"}
    at = {**bucket, "Key": "ä b+c"}
    s3().create_bucket(**bucket)
    s3().put_object(**at, Body=b"before")
    s3().put_bucket_versioning(**bucket, VersioningConfiguration={"Status": "Enabled"})
    ids = [s3().put_object(**at, Body=body)["VersionId"] for body in (b"one", b"two")]
    marker = s3().delete_object(**at)["VersionId"]
    pages = list(s3().get_paginator("list_object_versions").paginate(**bucket, PaginationConfig={"PageSize": 1}))
    listed = [entry for page in pages for entry in page.get("DeleteMarkers", []) + page.get("Versions", [])]
    expected = [(at["Key"], version, version == marker) for version in (marker, ids[1], ids[0], "null")]
    assert [(entry["Key"], entry["VersionId"], entry["IsLatest"]) for entry in listed] == expected, listed
    assert s3().get_object(**at, VersionId=ids[0])["Body"].read() == b"one"
    objects = [{"Key": at["Key"], "VersionId": version} for version in (marker, *ids)]
    assert len(s3().delete_objects(**bucket, Delete={"Objects": objects})["Deleted"]) == len(objects)
    read = s3().get_object(**at)
    assert (read["Body"].read(), read["VersionId"]) == (b"before", "null")

    rules = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "a/"}, "NoncurrentVersionExpiration": {"NoncurrentDays": 7}}]
    s3().put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": rules})
    assert s3().get_bucket_lifecycle_configuration(**bucket)["Rules"] == rules
    assert code(s3().delete_bucket, **bucket) == "BucketNotEmpty"
    s3().delete_object(**at, VersionId="null")
    s3().delete_bucket(**bucket)


def locks() -> None:
    """A lock that one node has acknowledged holds at the others, also the lock of a browser form."""
    bucket = {"Bucket": "locked"}
    at = {**bucket, "Key": "a"}
    until = datetime.datetime(2100, 1, 1, tzinfo=datetime.UTC)
    s3().create_bucket(**bucket, ObjectLockEnabledForBucket=True)
    version = {**at, "VersionId": s3().put_object(**at, ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=until)["VersionId"]}
    assert code(s3().delete_object, **version) == "AccessDenied"
    assert s3().get_object_retention(**version)["Retention"] == {"Mode": "GOVERNANCE", "RetainUntilDate": until}
    s3().put_object_legal_hold(**version, LegalHold={"Status": "ON"})
    assert code(s3().delete_object, **version, BypassGovernanceRetention=True) == "AccessDenied"
    s3().put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
    s3().delete_object(**version, BypassGovernanceRetention=True)
    assert code(s3().get_object, **version) == "NoSuchVersion"

    hold = {"x-amz-object-lock-legal-hold": "ON"}
    form = s3().generate_presigned_post(**at, Fields=hold, Conditions=[hold])
    fields = {**form["fields"], "file": "data"}
    body = "".join(f'--cut\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
    post = urllib.request.Request(form["url"], f"{body}--cut--\r\n".encode(), {"Content-Type": "multipart/form-data; boundary=cut"})
    with urllib.request.urlopen(post) as answer:
        assert code(s3().delete_object, **at, VersionId=answer.headers["x-amz-version-id"]) == "AccessDenied"


if __name__ == "__main__":
    versions()
    locks()
