/**
 * Tests that an archive downloaded from a kubelet is accepted only if the kubelet confirms its end. This matters
 * because a proxy may end a response normally even though its upstream connection broke.
 */
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type VolumeFrame, createMemoryServer, encodeVolumeFrame } from '@flotilla/api-client';
import { systemClock, systemRandomness } from '@flotilla/base';
import t from 'tap';
import { downloadVolume } from '../dist/kubelet-calls.js';

const frame = (type: VolumeFrame['type'], content: string): Buffer =>
  encodeVolumeFrame({ type, content: Buffer.from(content) });
const end = frame(
  'result',
  JSON.stringify({ sha256: createHash('sha256').update('onetwo').digest('hex'), changes: '' }),
);
const whole = Buffer.concat([frame('data', 'one'), frame('keepalive', ''), frame('data', 'two'), end]);

const receive = (response: Buffer): Promise<string> => text(archiveFrom([...response].map((byte) => Buffer.of(byte))));

function archiveFrom(response: readonly Buffer[]): AsyncIterable<Buffer> {
  const client = createMemoryServer({ clock: systemClock, randomness: systemRandomness }).client();
  const post = () => Readable.from(response);
  const api = { ...client, transport: { ...client.transport, post } };
  const context = { api, clock: systemClock, signal: new AbortController().signal };
  return downloadVolume(context, { node: 'a', directory: 'pv_data' }, () => undefined);
}

void t.test('downloadVolume yields the archive from a complete kubelet response', async (t) => {
  t.equal(await receive(whole), 'onetwo');
});

void t.test("downloadVolume throws if the kubelet's response is cut off at any byte", async (t) => {
  const cuts = await Promise.allSettled([...whole.keys()].map((length) => receive(whole.subarray(0, length))));
  t.same(
    new Set(cuts.map((cut) => cut.status === 'rejected' && String(cut.reason))),
    new Set(['OperatingError: node a: the response was cut off']),
  );
});

void t.test('downloadVolume throws if a data frame is lost or the kubelet reports an error', async (t) => {
  await t.rejects(receive(Buffer.concat([frame('data', 'one'), end])), /did not arrive as it was sent/);
  await t.rejects(
    receive(Buffer.concat([frame('data', 'one'), frame('error', 'Input/output error')])),
    /Input\/output error/,
  );
});

void t.test('downloadVolume withholds the end of an archive until the kubelet has confirmed the archive', async (t) => {
  const records = ['a', 'b', 'c'].map((letter) => frame('data', letter.repeat(10_240)));
  const passed: Buffer[] = [];
  const read = async (): Promise<void> => {
    for await (const chunk of archiveFrom([...records, frame('error', 'a file could not be read')])) passed.push(chunk);
  };
  await t.rejects(read(), /could not be read/);
  t.equal(Buffer.concat(passed).length, 10_240);
});
