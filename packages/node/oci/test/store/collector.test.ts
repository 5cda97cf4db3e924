import t from 'tap';
import { createCollector, openImageStore } from '../../dist/store/image-store.js';

await t.test('an image that is named during a garbage collection keeps its config and layers', async (t) => {
  const store = openImageStore(t.testdir());
  async function write(type: string, content: object) {
    const bytes = Buffer.from(JSON.stringify(content));
    return { mediaType: `application/vnd.oci.image.${type}`, digest: await store.writeBlob(bytes), size: bytes.length };
  }
  const layer = await write('layer.v1.tar', {});
  const rootfs = { type: 'layers', diff_ids: [layer.digest] };
  const config = await write('config.v1+json', { architecture: 'amd64', os: 'linux', config: {}, rootfs });
  const manifest = await write('manifest.v1+json', { schemaVersion: 2, config, layers: [layer] });
  const record = { name: 'a:1', id: config.digest, manifest: manifest.digest, size: 1, createdAtMs: 0 };
  let listings = 0;
  const list = () => (listings++ === 0 ? [] : [record]);
  await createCollector(store.directory, { list, read: store.read, readHolds: () => [] }).sweep();
  t.strictSame([manifest, config, layer].map(store.hasBlob), [true, true, true]);
});
