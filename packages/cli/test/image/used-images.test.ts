/** Tests the commands that list and remove an image which a container holds. */
import { flotilla, output, rows } from '../support/flotilla.ts';
import t, { type Test } from 'tap';
import { withImages } from '../../dist/image/image.js';
import { pod } from '../support/api.ts';
import { useOwnImageStore } from '../support/clusters.ts';
import { serveProject } from '../support/compose.ts';
import { emptyHome, home, write } from '../support/home.ts';

t.afterEach(emptyHome);

/** Builds the images `used:1` and `idle:1`, and holds the former as the runtime does for a container. */
async function buildImages(t: Test): Promise<void> {
  useOwnImageStore(t);
  for (const name of ['used', 'idle']) {
    write('Dockerfile', `FROM scratch\nLABEL name=${name}`);
    await output(`image build . -t ${name}:1`);
  }
  await withImages({ stateDir: '' }, async ({ store, find }) =>
    store.hold({ holder: { directory: home }, image: find('used:1')?.image.id ?? '', blobs: [], layers: [] }),
  );
}

const listUses = async () =>
  rows(await output('image ls'))
    .slice(1)
    .map((row) => row.replace(/^.*\/(\S+) .* /, '$1 '));

void t.test('image ls marks an image that a container uses, prune keeps it, and rm warns about it', async (t) => {
  await buildImages(t);
  t.strictSame(await listUses(), ['idle:1 no', 'used:1 yes']);
  t.equal(await output('image rm idle:1'), 'removed idle:1\n');
  await output('image prune --all');
  t.equal(
    await output('image rm used:1'),
    'WARNING: containers use used:1; new containers will have to pull it\nremoved used:1\n',
  );
});

void t.test('compose down --rmi does not warn about the containers that it has just removed', async (t) => {
  await buildImages(t);
  await serveProject(t, { used: {}, absent: {} });
  await output('compose up -d used');
  const stderr = ' Service used  Removed\n Image used:1  Removed\n';
  t.strictSame(await flotilla('compose down --rmi all'), { code: 0, stdout: '', stderr });
  t.strictSame(await listUses(), ['idle:1 no']);
});

void t.test(
  'compose -p NAME down --rmi removes the stored images, unless another pod uses one by its full name',
  async (t) => {
    await buildImages(t);
    const { api } = await serveProject(t, { a: { image: 'used:1' }, b: { image: 'idle:1' } });
    await output('compose up -d');
    await api.put(pod('other', { spec: { containers: [{ name: 'app', image: 'docker.io/library/used:1' }] } }));
    const { stderr } = await flotilla('compose -p shop down --rmi all');
    t.strictSame(stderr.match(/Image.*/g), ['Image used:1  Kept: it is still in use', 'Image idle:1  Removed']);
    t.strictSame(await listUses(), ['used:1 yes']);
  },
);
