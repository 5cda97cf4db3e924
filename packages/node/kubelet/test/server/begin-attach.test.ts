/** Tests when an attach counts as too late, so that `kubectl run` falls back to the container's log. */
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { beginAttach } from '../../dist/server/streaming/begin-attach.js';

const missed = { sent: '', printed: '', lastsMs: 10, state: 'CONTAINER_EXITED', log: fileURLToPath(import.meta.url) };

async function attach({ sent, printed, lastsMs, state, log }: typeof missed): Promise<number> {
  const [input, stdout] = [new PassThrough().end(sent), new PassThrough().end(printed)];
  const times = [0, lastsMs];
  const dependencies = {
    clock: { monotonicMs: () => times.shift() ?? 0 },
    streaming: { attach: async () => ({ stdout, ended: text(input).then(() => 0) }) as never },
    runtime: { containerStatus: async () => ({ status: { state, log_path: log } }) as never },
  };
  return (await beginAttach(dependencies, 'c', input)).ended;
}

t.test('an attach fails only if it has missed all output of a container that exits right away', async (t) => {
  await t.rejects(attach(missed), /CONTAINER_EXITED/);
  const changes = [
    { sent: 'a' },
    { printed: 'a' },
    { lastsMs: 2001 },
    { state: 'CONTAINER_RUNNING' },
    { log: '/dev/null' },
  ];
  for (const change of changes) t.equal(await attach({ ...missed, ...change }), 0, JSON.stringify(change));
});
