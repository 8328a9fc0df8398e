"""Makes a gRPC call for each line of its input, and prints the result. The type rpc in grpc_test.go describes the lines."""
import hashlib, json, os, queue, sys, threading

import grpc


def note(play, **seen):
    os.write(1, json.dumps({"Play": play, **seen}).encode() + b"\n")


def fields(metadata):
    return [[k, v if isinstance(v, str) else v.hex()] for k, v in metadata or ()]


def run(channel, c):
    messages, replies, outbox = [m.encode() for m in c["Messages"]], [], queue.Queue()
    options = {"timeout": c["Seconds"] or None, "wait_for_ready": c["Wait"]}
    options["metadata"] = [("x-play", c["Play"]), ("key-bin", b"\0\xff"), ("list", "a"), ("list", "b, c")]
    try:
        if c["Method"] == "Stream":
            call = channel.stream_stream("/test/Stream")(iter(outbox.get, None), **options)
            outbox.put(messages.pop(0))
            for reply in call:
                replies.append(reply)
                note(c["Play"] + " reply", Fields=fields(call.initial_metadata()))
                if messages or not c["Open"]:
                    outbox.put(messages.pop(0) if messages else None)
        else:
            call = channel.unary_unary("/test/" + c["Method"]).future(messages[0], **options)
            replies.append(call.result())
    except grpc.RpcError:
        pass
    note(c["Play"], Line=f"{call.code().name} {call.details() or ''}", Fields=fields(call.initial_metadata()),
         Body=hashlib.md5(b"|".join(replies)).hexdigest(), Trailer=fields(call.trailing_metadata()))


channels = {}
for c in map(json.loads, sys.stdin):
    if c["Target"] not in channels:
        channels[c["Target"]] = grpc.insecure_channel("ipv4:" + c["Target"], list(c["Options"].items()))
    threading.Thread(target=run, args=(channels[c["Target"]], c)).start()
