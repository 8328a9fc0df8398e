#!/usr/bin/env python3
"""Serves a directory as S3 does, where "a/./b" and "a//b" are other objects than "a/b". Usage: bucket.py DIRECTORY PORT"""
import os
import sys
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer


class Bucket(SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        if os.path.normpath(self.path) == self.path:
            super().do_GET()
        else:
            self.send_error(404)


os.chdir(sys.argv[1])
ThreadingHTTPServer(("", int(sys.argv[2])), Bucket).serve_forever()
