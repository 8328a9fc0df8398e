"""A guestbook. POST adds an entry, and GET lists the latest ones. Browsers get a page with a form, and other clients plain text."""
import signal
from configparser import ConfigParser
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import parse_qs

from database import transaction

settings = ConfigParser(interpolation=None)
settings.read("/etc/guestbook.ini")
TITLE = settings["site"]["title"]
PAGE = """<!doctype html>
<title>{title}</title>
<body style="font: 18px sans-serif; max-width: 30em; margin: 3em auto">
<h1>{heading}</h1>
<form method="post"><input name="message" aria-label="Your entry" required autofocus> <button>Sign</button></form>
{entries}
"""


class Handler(BaseHTTPRequestHandler):
    timeout = 5

    def do_GET(self):
        with transaction() as db:
            db.execute("SELECT message FROM entries ORDER BY id DESC LIMIT 20")
            entries = [" | ".join(map(str, row)) for row in db]
        self.respond(200, f"Welcome to the {TITLE}", *entries)

    def do_POST(self):
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or not 0 < int(length) <= 200:
            return self.respond(400, "An entry has 1 to 200 bytes")
        message = self.rfile.read(int(length)).decode(errors="replace")
        if self.is_browser():
            message = parse_qs(message).get("message", [""])[0]
        if not message.isprintable():
            return self.respond(400, "An entry is one line of text")
        with transaction() as db:
            db.execute("INSERT INTO entries (message) VALUES (%s)", [message])
        self.respond(303 if self.is_browser() else 201, "Thank you")

    def is_browser(self):
        return "text/html" in self.headers.get("Accept", "")

    def respond(self, status, heading, *entries):
        kind, text = "text/plain", "".join(line + "\n" for line in (heading, *entries))
        if self.is_browser():
            paragraphs = "".join(f"<p>{escape(entry)}</p>" for entry in entries)
            kind, text = "text/html", PAGE.format(title=escape(TITLE), heading=escape(heading), entries=paragraphs)
        body = text.encode()
        self.send_response(status)
        if status == 303:
            self.send_header("Location", "/")
        self.send_header("Content-Type", kind + "; charset=utf-8")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    daemon_threads = False  # requests in progress finish after SIGTERM
    request_queue_size = 128


with Server(("", 8080), Handler) as server:
    signal.signal(signal.SIGTERM, lambda *_: Thread(target=server.shutdown).start())
    server.serve_forever()
