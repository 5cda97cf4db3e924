/** Tests the preload script that lets the replicas of a Node.js server share a port, with real processes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { directoryWith } from '../support/fixtures.ts';

const preload = fileURLToPath(new URL('../../dist/process/share-port.cjs', import.meta.url));
const program = `const [name, port] = process.argv.slice(1);
const server = net.createServer((socket) => socket.end(name)).on('error', ({ code }) => console.log(code));
server.listen(port, '127.0.0.1', () => console.log('listening'));
process.on('SIGTERM', () => server.close());`;

t.test('replicas take turns on one port, outlive its holder, and share it with no other program', async (t) => {
  const cwd = directoryWith(t);
  const stranger = createServer().listen(0, '127.0.0.1');
  await once(stranger, 'listening');
  const { port } = stranger.address() as AddressInfo;
  const start = async (name: string) => {
    const env = { FLOTILLA_REPLICA_SOCKETS: './replicas-' };
    const child = spawn(process.execPath, ['--require', preload, '-e', program, name, String(port)], { cwd, env });
    t.teardown(() => void child.kill('SIGKILL'));
    return { child, said: String(await once(child.stdout, 'data')) };
  };
  const ask = () => text(connect(port, '127.0.0.1')).catch(() => '!');
  const untilServedBy = (names: string) =>
    until(async () => [...new Set([await ask(), await ask(), await ask()])].sort().join(''), { equals: names });

  t.equal((await start('refused')).said, 'EADDRINUSE\n');
  stranger.close();
  const a = await start('a');
  const [b] = await Promise.all([start('b'), start('c')]);
  await untilServedBy('abc');
  a.child.kill('SIGKILL');
  await untilServedBy('bc');
  b.child.kill('SIGTERM');
  t.strictSame(await once(b.child, 'exit'), [0, null], 'closing the server lets the process end');
  await untilServedBy('c');
});
