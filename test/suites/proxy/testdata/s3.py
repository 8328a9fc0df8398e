"""Uses an S3 server with boto3, and prints the results. Arguments: its host name, and the addresses at which to reach it in turn."""
import hashlib, io, json, socket, sys

import boto3, boto3.s3.transfer, botocore.config, botocore.exceptions

session, resolve = boto3.Session(region_name="us-east-1"), socket.getaddrinfo


def client(secret):
    config = botocore.config.Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1})
    return session.client("s3", endpoint_url="http://" + sys.argv[1], aws_access_key_id="user", aws_secret_access_key=secret, config=config)


def use(s3, at):
    for key in ["plain", "a b+c", "a|b/[c]^{d}", "50%/%2F", "café ☃", "a?b#c&d=e;f", "back\\slash", "~:@!$'()*,"]:
        s3.put_object(**at, Key=key, Body=key.encode(), Metadata={"owner": "ann", "Second-Key": "a  b"})
        got = s3.get_object(**at, Key=key)
        yield key, [got["Body"].read().decode(), got["Metadata"], s3.head_object(**at, Key=key)["Metadata"]]
    part = 5 << 20
    config = boto3.s3.transfer.TransferConfig(multipart_threshold=part, multipart_chunksize=part)
    s3.upload_fileobj(io.BytesIO(bytes(range(251)) * 30_000), at["Bucket"], "parts", Config=config)
    got = s3.get_object(**at, Key="parts", Range="bytes=1000-")
    yield "multipart", [got["ETag"], got["ContentRange"], hashlib.md5(got["Body"].read()).hexdigest()]
    keys = [o["Key"] for o in s3.list_objects_v2(**at)["Contents"]]
    yield "list", keys
    yield "delete", len(s3.delete_objects(**at, Delete={"Objects": [{"Key": key} for key in keys]})["Deleted"])
    try:
        client("wrong").put_object(**at, Key="refused", Body=io.BytesIO(bytes(100_000)))
    except botocore.exceptions.ClientError as e:
        yield "wrong secret", e.response["Error"]["Code"]


for n, address in enumerate(sys.argv[2:]):
    socket.getaddrinfo = lambda _host, _port, *rest: resolve(*address.split(":"), *rest)
    s3, at = client("secret"), {"Bucket": f"bucket{n}"}
    s3.create_bucket(**at)
    print(json.dumps({"Play": address, "Fields": [[name, json.dumps(result, sort_keys=True)] for name, result in use(s3, at)]}), flush=True)
