// For `node -e`. Arguments: COUNT, then targets as tcp:HOST:PORT or tls:HOST:PORT. Opens COUNT idle connections to each, prints how many
// are still open, and holds those until its input ends.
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
