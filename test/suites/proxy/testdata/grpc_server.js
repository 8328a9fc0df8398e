// Like grpc_server.py, for Node.js.
const grpc = require("@grpc/grpc-js");
const [address, name] = process.argv.slice(2);
const draining = new Promise((done) => process.on("SIGUSR1", done));
const note = (Play, Line, Fields) => console.log(JSON.stringify({ Play, Line, Fields }));
const metadata = (fields) => grpc.Metadata.fromHttp2Headers(fields);
const trailer = () => metadata({ "sum-bin": "AP8=", list: ["a", "b"] });

// begin notes a call, and returns the function for its messages.
function begin(call, reply, fail) {
  const fields = Object.entries(call.metadata.toJSON()).flatMap(([k, all]) => all.map((v) => [k, v.toString("hex")]));
  note(call.metadata.get("x-play")[0], `deadline: ${call.getDeadline() < Infinity}`, fields);
  return (message) => {
    const [word, code] = message.toString().split(" ");
    if (word === "status") return fail({ code: Number(code), details: "naïve: 100%\n", metadata: trailer() });
    if (word === "hang") return;
    call.sendMetadata(metadata({ task: name })); // only the first one counts
    reply(message);
  };
}

const server = new grpc.Server();
const register = (path, kind, handler) => server.register(path, handler, (b) => b, (b) => b, kind);
register("/test/Unary", "unary", (call, done) => begin(call, (message) => done(null, message, trailer()), done)(call.request));
register("/test/Stream", "bidi", (call) => {
  call.on("data", begin(call, (message) => call.write(message), (status) => call.emit("error", status)));
  call.on("end", () => call.end(trailer()));
});
register("/grpc.health.v1.Health/Watch", "serverStream", (call) => {
  note("watch");
  call.write(Buffer.from([8, 1]));
  draining.then(() => {
    call.write(Buffer.from([8, 2]));
    note("not serving");
  });
});
server.bindAsync(address, grpc.ServerCredentials.createInsecure(), (err) => {
  if (err) throw err;
});
