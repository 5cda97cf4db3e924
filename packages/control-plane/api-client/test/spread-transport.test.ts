/** Tests how a busy client finds the API server's processes and spreads its writes over them. */
import { setImmediate as turn } from 'node:timers/promises';
import type { Transport } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import t from 'tap';
import { withBatchedWrites } from '../dist/transport/batched-writes.js';
import { spreadTransport } from '../dist/transport/spread-transport.js';

const ref = { group: '', version: 'v1', resource: 'pods', namespace: 'default' };

/** Returns a client of an address that hands its connections to `processes` in turn. A write returns its process. */
function connect(processes: string[], { firstTurn = 0 } = {}) {
  const clock = createManualClock();
  const connections: { readonly process: string; isClosed: boolean }[] = [];
  let hold = Promise.resolve();
  const open = (): Transport => {
    const process = processes[(firstTurn + connections.length) % processes.length] ?? '';
    const connection = { process, isClosed: false };
    connections.push(connection);
    const answer = async () => {
      await hold;
      if (connection.isClosed || !processes.includes(process)) throw new Error('unreachable');
      return process;
    };
    return {
      protocol: () => 'grpc',
      identify: answer,
      delete: answer,
      writeMany: (writes: unknown[]) => Promise.allSettled(writes.map(answer)),
      close: () => void (connection.isClosed = true),
    } as unknown as Transport;
  };
  const transport = spreadTransport(open, clock);
  const write = (count: number, { by = transport, resource = 'pods' } = {}) =>
    Promise.all(Array.from({ length: count }, (_, i) => by.delete({ ...ref, resource, name: `web-${i}` }, {}, {})));
  const run = async (writesPerSecond: number, seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      await write(writesPerSecond).catch(() => undefined);
      await clock.advance(1000);
      await turn();
    }
  };
  const stall = (): (() => void) => {
    let resume = (): void => undefined;
    hold = new Promise((resolve) => (resume = resolve));
    return () => ((hold = Promise.resolve()), resume());
  };
  const openOnes = () => connections.filter(({ isClosed }) => !isClosed).map(({ process }) => process);
  return { transport, connections, openOnes, write, run, stall, clock };
}

t.test('a client that writes little keeps its one connection', async (t) => {
  const { connections, run } = connect(['a', 'b']);
  await run(50, 60);
  t.equal(connections.length, 1);
});

t.test('a busy client keeps one connection to each process, and writes each object through one of them', async (t) => {
  const { transport, openOnes, write, run } = connect(['a', 'b', 'c', 'd']);
  await run(300, 5);
  t.same(openOnes().toSorted(), ['a', 'b', 'c', 'd']);
  const servers = await write(900);
  for (const process of 'bcd') t.ok(servers.filter((one) => one === process).length > 250, process);
  t.notOk(servers.includes('a'), 'the process with the watches is spared');
  t.same(await write(900, { by: withBatchedWrites(transport) }), servers, 'batches take the same routes');
  t.same(new Set(await write(50, { resource: 'leases' })), new Set('a'));
  transport.close();
  t.same(openOnes(), []);
});

t.test('two clients with the same processes choose the same one for an object', async (t) => {
  const clients = [0, 1].map((firstTurn) => connect(['a', 'b'], { firstTurn }));
  for (const { run } of clients) await run(300, 5);
  const [one, other] = await Promise.all(clients.map(({ write }) => write(100)));
  t.same(new Set(one), new Set('ab'));
  t.same(one, other);
});

t.test('a process that is gone gets no more writes', async (t) => {
  const processes = ['a', 'b'];
  const { write, run } = connect(processes);
  await run(300, 5);
  processes.pop();
  await run(300, 3);
  t.same(new Set(await write(100)), new Set('a'));
});

t.test('a client that has calmed down closes its further connections after their last call', async (t) => {
  const { openOnes, write, run, stall, clock } = connect(['a', 'b']);
  await run(300, 4);
  await run(0, 18);
  t.equal(openOnes().length, 2);
  const resume = stall();
  const writes = write(10);
  await clock.advance(2000);
  await turn();
  resume();
  t.same(new Set(await writes), new Set('ab'));
  await run(0, 4);
  t.same(openOnes(), ['a']);
});
