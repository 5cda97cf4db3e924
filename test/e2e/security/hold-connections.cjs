// A script for `node -e` that floods servers with idle connections. Its arguments are COUNT, followed by targets in the
// form tcp:HOST:PORT or tls:HOST:PORT. It opens COUNT connections to each target, prints how many are still open, and
// holds them until its stdin ends.
const [count, ...targets] = process.argv.slice(1);
const open = new Set();
const connectOne = (protocol, host, port) =>
  new Promise((resolve) => {
    const socket = require(protocol === 'tls' ? 'tls' : 'net').connect({ host, port, rejectUnauthorized: false });
    open.add(socket);
    socket.on(protocol === 'tls' ? 'secureConnect' : 'connect', resolve).on('error', resolve);
    socket.on('close', () => resolve(open.delete(socket))).resume();
  });
async function flood() {
  for (const target of targets) {
    for (let made = 0; made < count; made += 50) {
      await Promise.all(Array.from({ length: 50 }, () => connectOne(...target.split(':'))));
    }
  }
  console.log(open.size);
  process.stdin.on('end', () => process.exit()).resume();
}
void flood();
