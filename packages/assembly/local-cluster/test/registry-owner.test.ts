/** Tests that a local cluster pulls from its registry's port only if this user or root serves that port. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { createDirectory, onLinux } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { checkRegistryOwner } from '../dist/sandbox/registry-owner.js';

void t.test("a pull from the registry's port is refused if another user serves that port", onLinux, async (t) => {
  const server = createServer((accepted) => accepted.resume()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const socket = connect(port, '127.0.0.1');
  t.teardown(() => {
    socket.destroy();
    server.close();
  });
  await once(socket, 'connect');
  const portFile = `${createDirectory(t)}/port`;
  const stranger = () => (process.getuid?.() ?? 0) + 1;
  t.equal(await checkRegistryOwner(socket, portFile, stranger), socket, 'the add-on has never run');
  writeFileSync(portFile, `${port + 1}\n`);
  t.equal(await checkRegistryOwner(socket, portFile, stranger), socket, 'other ports are not checked');
  writeFileSync(portFile, `${port}\n`);
  t.equal(await checkRegistryOwner(socket, portFile), socket);
  await t.rejects(checkRegistryOwner(socket, portFile, stranger), /is not served by you or root/);
  t.ok(socket.destroyed);
});
