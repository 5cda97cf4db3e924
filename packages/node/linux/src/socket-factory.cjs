// Runs inside a network namespace. Opens sockets on request and passes them to its parent over the IPC channel.
const net = require('net');
process.once('disconnect', () => process.exit());
const fail =
  (id) =>
  ({ code, message }) =>
    process.send({ id, code, message });
process.on('message', ({ id, what, host, port, type }) => {
  if (what === 'datagrams') {
    const socket = require('dgram').createSocket(type).once('error', fail(id));
    socket.bind(port, host, () => process.send({ id }, socket, () => socket.close()));
    return;
  }
  if (what === 'listener') {
    const server = net.createServer().listen({ host, port }, () => process.send({ id }, server, () => server.close()));
    server.once('error', fail(id));
    return;
  }
  const socket = net.connect({ host, port, noDelay: true });
  // Do not read from the socket. If the server sends data first, that data must stay in the kernel for the parent
  // process to read.
  socket.pause();
  socket.once('connect', () => process.send({ id }, socket));
  socket.once('error', fail(id));
});
