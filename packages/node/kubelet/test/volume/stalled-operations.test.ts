/** Tests that a volume operation ends when its program hangs, but not when it is slow. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { createManualClock, silentLogger } from '@flotilla/base';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { serveVolumes } from '../../dist/server/volume-routes.js';
import { createVolumeFiles } from '../../dist/volume/volume-files.js';

void t.test('a volume operation fails only when its program stops working', needs('Linux', 'GNU tar'), async (t) => {
  const [root, clock, closed] = [temporaryDirectory(t), createManualClock(), new AbortController()];
  t.teardown(() => closed.abort());
  const disk = {
    trashMs: 0,
    suspensions: { get: () => undefined, set: () => undefined },
    readSpare: () => ({ bytes: 1e6, inodes: 100 }),
  };
  const files = createVolumeFiles({ ...disk, root, nodeName: 'a', signal: closed.signal, clock, logger: silentLogger });
  const response = Object.assign(new PassThrough(), { writeHead: () => undefined });
  const frames = text(response);
  // The call never ends by itself, and the upload's `tar` works only when the test gives it a byte.
  const finish = () => new Promise<never>(() => undefined);
  void serveVolumes(
    { volumes: { files: { ...files, finish }, usersOf: async () => [] }, clock },
    {
      url: new URL('https://a/volumes/finish?directory=pv_new'),
      request: Object.assign(Readable.from([]), { method: 'POST' }) as IncomingMessage,
      response: response as unknown as ServerResponse,
    },
  );
  const passMinutes = async (minutes: number): Promise<boolean> => {
    for (let i = 0; i < minutes * 12 && !response.writableEnded; i++) {
      await clock.advance(5_000);
    }
    return response.writableEnded;
  };
  for (let offset = 0; offset < 4; offset++) {
    const before = files.readActivity('pv_new', closed.signal);
    await files.write('pv_new', { offset, bytes: Buffer.alloc(1) });
    await until(() => files.readActivity('pv_new', closed.signal) !== before);
    t.notOk(await passMinutes(2));
  }
  t.ok(await passMinutes(60));
  response.end();
  t.match(await frames, 'made no progress for 300 s');
  await files.remove('pv_new');
});
