"""An application for uWSGI and gunicorn. It prints each request, and responds as its path says."""
import hashlib, json, os, time


def application(env, respond):
    body = env["wsgi.input"].read()
    fields = [[name[5:].replace("_", "-"), value] for name, value in env.items() if name.startswith("HTTP_")]
    line = " ".join([env["REQUEST_METHOD"], env.get("RAW_URI") or env["REQUEST_URI"]])
    seen = {"Play": env.get("HTTP_X_PLAY"), "Line": line, "Fields": fields, "Body": hashlib.md5(body).hexdigest()}
    os.write(1, json.dumps(seen).encode() + b"\n")
    fields = [("x-amz-meta-owner", "ann"), ("ETag", '"1"'), ("Set-Cookie", "a=1"), ("set-cookie", "b=2")]
    parts = [b"first", body]
    respond("200 Fine", fields + ([] if env["PATH_INFO"] == "/stream" else [("Content-Length", str(sum(map(len, parts))))]))
    if env["REQUEST_METHOD"] != "HEAD":
        yield from parts
    time.sleep(0.005)  # work after the response, such as logging
