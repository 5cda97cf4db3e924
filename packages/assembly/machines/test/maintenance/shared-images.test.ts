/** Tests how `flotilla image` on a server maintains the list of shared images, and waits for the servers' copies. */
import { badRequest, endpointSlices, notFound } from '@flotilla/api';
import { create } from '@flotilla/api-client/test/support/objects';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { listSharedImages, shareImages, unshareImages } from '../../dist/maintenance/shared-images.js';
import { serverRecord } from '../support/bench.ts';
import { createMemoryMachine } from '../support/memory-machine.ts';

const [app, tool] = ['example.com/app:1', 'example.com/tool:1'];

async function writeImage(name: string): Promise<string> {
  const file = `${createDirectory(t)}/image.tar`;
  await writeImageArchive(file, [{ name, layers: [await packTar([{ name: 'file', text: name }])] }]);
  return file;
}

t.test('shareImages shares only the images of its archive, not those that were unshared earlier', async (t) => {
  const { context } = await createMemoryMachine(t, serverRecord);
  await shareImages(context, await writeImage(app));
  await unshareImages(context, [app]);
  t.strictSame(await shareImages(context, await writeImage(tool)), [tool]);
  t.match(await listSharedImages(context), { length: 1, 0: { name: tool, digest: /^sha256:/, size: Number } });
  t.strictSame(context.said(), []);
});

t.test('shareImages reports the servers that still lack an image, and fails only if it is interrupted', async (t) => {
  const { context, api, script, port, address } = await createMemoryMachine(t, serverRecord);
  await create(api, endpointSlices, {
    metadata: { namespace: 'default', name: 'kubernetes' },
    addressType: 'IPv4',
    ports: [{ port }],
    endpoints: [{ addresses: ['127.0.0.1'] }, { addresses: ['127.0.0.1'] }],
  });
  const file = await writeImage(app);
  const isImageCall = (path: string): boolean => path.startsWith('/flotilla/images');
  script.intercept = ({ path }) => isImageCall(path) && Promise.reject(notFound({ resource: 'images' } as never, app));
  t.strictSame(await shareImages(context, file), [app]);
  t.strictSame(context.said(), [
    `gave up after 120 s without progress: ${app} is not yet on ${address}, ${address}; the servers keep copying in the background`,
  ]);
  const interrupt = new AbortController();
  script.intercept = ({ path }) => isImageCall(path) && interrupt.abort(new Error('interrupted'));
  await t.rejects(shareImages({ ...context, signal: interrupt.signal }, file), { message: 'interrupted' });
  t.strictSame(context.said(), []);
});

t.test('unshareImages passes on a refusal to create the list of shared images', async (t) => {
  const { context, script } = await createMemoryMachine(t, serverRecord);
  script.intercept = ({ method }) => method === 'POST' && Promise.reject(badRequest('no quota'));
  await t.rejects(unshareImages(context, [app]), { message: 'no quota' });
});
