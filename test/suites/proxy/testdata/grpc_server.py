"""A gRPC server with default settings, which prints each call. Arguments: its address, and its name.

It returns each message, except that "status N" ends the call and "hang" gets no reply. After SIGUSR1, it reports NOT_SERVING.
"""
import concurrent.futures, json, os, signal, sys, threading

import grpc

address, name = sys.argv[1:]
draining = threading.Event()


def note(play, line, fields=()):
    fields = [[k, v if isinstance(v, str) else v.hex()] for k, v in fields]
    os.write(1, json.dumps({"Play": play, "Line": line, "Fields": fields}).encode() + b"\n")


def stream(messages, call):
    fields, ended = call.invocation_metadata(), threading.Event()
    call.add_callback(ended.set)
    note(dict(fields)["x-play"], f"deadline: {call.time_remaining() < 1e6}", fields)
    call.set_trailing_metadata([("sum-bin", b"\0\xff"), ("list", "a"), ("list", "b")])
    for n, message in enumerate(messages):
        if message.startswith(b"status "):
            call.abort(next(c for c in grpc.StatusCode if c.value[0] == int(message[7:])), "naïve: 100%\n")
        if message == b"hang":
            ended.wait()
        if n == 0:
            call.send_initial_metadata([("task", name)])
        yield message


def watch(_request, _call):
    note("watch", "")
    yield b"\x08\x01"
    draining.wait()
    note("not serving", "")
    yield b"\x08\x02"
    threading.Event().wait()


server = grpc.server(concurrent.futures.ThreadPoolExecutor(50), [
    grpc.method_handlers_generic_handler("test", {
        "Unary": grpc.unary_unary_rpc_method_handler(lambda message, call: next(stream([message], call))),
        "Stream": grpc.stream_stream_rpc_method_handler(stream),
    }),
    grpc.method_handlers_generic_handler("grpc.health.v1.Health", {"Watch": grpc.unary_stream_rpc_method_handler(watch)}),
])
server.add_insecure_port(address)
signal.signal(signal.SIGUSR1, lambda *_: draining.set())
server.start()
server.wait_for_termination()
