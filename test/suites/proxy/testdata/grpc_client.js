// Like grpc_client.py, for Node.js.
const grpc = require("@grpc/grpc-js");
const note = (Play, seen) => console.log(JSON.stringify({ Play, ...seen }));
const fields = (metadata) => Object.entries(metadata.toJSON()).flatMap(([k, all]) => all.map((v) => [k, v.toString("hex")]));
const same = (bytes) => bytes;
const clients = {};

require("readline").createInterface(process.stdin).on("line", (line) => {
  const c = JSON.parse(line);
  const client = (clients[c.Target] ??= new grpc.Client(`ipv4:${c.Target}`, grpc.credentials.createInsecure(), c.Options));
  const metadata = grpc.Metadata.fromHttp2Headers({ "x-play": c.Play, "key-bin": "AP8=", list: ["a", "b, c"] });
  metadata.setOptions({ waitForReady: c.Wait });
  const options = c.Seconds ? { deadline: Date.now() + 1000 * c.Seconds } : {};
  const messages = c.Messages.map((m) => Buffer.from(m));
  const replies = [];
  let call;
  let Fields = [];
  if (c.Method === "Stream") {
    call = client.makeBidiStreamRequest("/test/Stream", same, same, metadata, options).on("error", () => {});
    call.write(messages.shift());
    call.on("data", (reply) => {
      replies.push(reply);
      note(`${c.Play} reply`, { Fields });
      if (messages.length) call.write(messages.shift());
      else if (!c.Open) call.end();
    });
  } else {
    const done = (err, reply) => err || replies.push(reply);
    call = client.makeUnaryRequest(`/test/${c.Method}`, same, same, messages[0], metadata, options, done);
  }
  call.on("metadata", (header) => (Fields = fields(header)));
  call.on("status", (status) => {
    const Body = require("crypto").createHash("md5").update(replies.join("|")).digest("hex");
    note(c.Play, { Line: `${grpc.status[status.code]} ${status.details}`, Fields, Body, Trailer: fields(status.metadata) });
  });
});
