/** Tests how long the connections for the store members' statuses last. */
import { once } from 'node:events';
import { type AddressInfo, type Socket, createConnection, createServer } from 'node:net';
import { startStore } from '@flotilla/backup/test/support/store';
import { until } from '@flotilla/base/test/support/until';
import type { Member } from '@flotilla/store-client';
import t, { type Test } from 'tap';
import { openMemberStatuses } from '../../dist/membership/member-statuses.js';
import { signal } from '../support/bench.ts';

const [endpoint = ''] = (await startStore(t)).endpoints;

/** Returns a member that forwards to the real store, and the connections that it has accepted. */
async function serveMember(t: Test) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    const store = createConnection(Number(endpoint.split(':').at(-1)), '127.0.0.1');
    sockets.push(socket.on('error', () => undefined).on('close', () => store.destroy()));
    socket.pipe(store.on('error', () => undefined)).pipe(socket);
  });
  t.teardown(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const clientUrls = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  return { member: { clientUrls } as unknown as Member, sockets };
}

t.test("a member's connection is reused while the member is asked, and is closed afterward", async (t) => {
  const [a, b, statuses] = [await serveMember(t), await serveMember(t), openMemberStatuses(undefined)];
  t.teardown(() => statuses.close());
  const answering = async (...members: readonly Member[]) => (await statuses.ask(members, signal)).map(Boolean);
  t.strictSame(await answering(a.member, { ...a.member, clientUrls: [] }, b.member), [true, false, true]);
  t.strictSame(await answering(a.member), [true]);
  await until(() => b.sockets.every(({ closed }) => closed));
  t.strictSame(await answering(a.member, b.member), [true, true]);
  t.strictSame([a.sockets.length, b.sockets.length], [1, 2]);
  statuses.close();
  await until(() => [...a.sockets, ...b.sockets].every(({ closed }) => closed));
});
