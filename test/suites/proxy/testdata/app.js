// Like app.py, for Node.js. Arguments: http or http2, and an address and a port or the path of a socket.
const [protocol, host, port] = process.argv.slice(2);
const server = require(protocol).createServer(serve);
server.on("checkContinue", (request, response) => {
  if (request.url !== "/refuse") response.writeContinue();
  serve(request, response);
});
server.listen(port ? { host, port } : host);

async function serve(request, response) {
  if (request.url === "/refuse") return response.writeHead(403, { "Content-Length": 0 }).end();
  const parts = [];
  request.on("data", (part) => parts.push(part));
  await new Promise((done) => request.on("end", done));
  const body = Buffer.concat(parts);
  const Fields = request.rawHeaders.flatMap((name, i, all) => (i % 2 ? [] : [[name, all[i + 1]]]));
  const Body = require("crypto").createHash("md5").update(body).digest("hex");
  console.log(JSON.stringify({ Play: request.headers["x-play"], Line: `${request.method} ${request.url}`, Fields, Body }));
  const framing = request.url === "/stream" ? { Trailer: "x-sum" } : { "Content-Length": 5 + body.length };
  response.writeHead(200, { "x-amz-meta-owner": "ann", ETag: '"1"', "Set-Cookie": ["a=1", "b=2"], ...framing });
  response.write("first");
  if (framing.Trailer) response.addTrailers({ "x-sum": Body });
  response.end(body);
}
