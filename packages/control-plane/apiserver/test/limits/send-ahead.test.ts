/** Tests how far a large response runs ahead of its client. */
import { EventEmitter } from 'node:events';
import { setImmediate as turn } from 'node:timers/promises';
import { createManualClock } from '@flotilla/base';
import t from 'tap';
import { sendWhole } from '../../dist/http/send.js';
import { ClientMemory } from '../../dist/request/client-memory.js';

const [kibibyte, mebibyte] = [1024, 1024 ** 2];

/** Returns the number of bytes that the server writes before it waits for the client, for each of its waits. */
async function sendInRounds(othersHoldBytes: number): Promise<readonly number[]> {
  const clock = createManualClock();
  const memory = new ClientMemory(clock);
  memory.openPiece(() => undefined).set(othersHoldBytes);
  const rounds: number[] = [];
  let unread = 0;
  const response = Object.assign(new EventEmitter(), {
    writableFinished: false,
    writeHead: () => undefined,
    write: ({ length }: Buffer) => !(unread += length),
    end: () => void (response.writableFinished = true),
  });
  const request = { method: 'GET', headers: {}, complete: true };
  const answer = { code: 200, headers: {}, body: Buffer.alloc(4 * mebibyte) };
  const sent = sendWhole(request as never, response as never, answer, { clock, memory });
  for (; !response.writableFinished; await turn()) {
    if (response.listenerCount('drain') === 0) continue;
    rounds.push(unread);
    unread = 0;
    response.emit('drain');
  }
  await sent;
  t.equal(memory.heldBytes, othersHoldBytes);
  return rounds;
}

t.test('a large response waits for its client once for each MiB, or for each piece if memory is short', async (t) => {
  t.same(await sendInRounds(0), Array(4).fill(mebibyte));
  t.same(await sendInRounds(100 * mebibyte), Array(16).fill(256 * kibibyte));
});
