/**
 * Tests that a server deletes its copy of a shared image only if the image was explicitly removed from the list of
 * shared images.
 */
import { join } from 'node:path';
import type { ConfigMap } from '@flotilla/api';
import { systemClock } from '@flotilla/base';
import { openImageLibrary } from '@flotilla/oci';
import { packTar, temporaryDirectory, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { findWithdrawnDigests, syncImages } from '../dist/components/image-sync.js';

const [one, two] = [`sha256:${'1'.repeat(64)}`, `sha256:${'2'.repeat(64)}`];

function list(revision: number, digests: readonly string[], uid = 'first'): ConfigMap {
  const entries = digests.map(
    (digest, i) => [i, JSON.stringify({ name: 'app', digest, id: digest, size: 1 })] as const,
  );
  const metadata = { name: 'images', uid, resourceVersion: String(revision) };
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: Object.fromEntries(entries) };
}

void t.test(
  'findWithdrawnDigests reports an image that is removed from the ConfigMap of shared images, unless that ConfigMap was rolled back or recreated',
  async (t) => {
    const cases = [
      ['the image is removed', list(6, []), [one]],
      ['its tag is loaded again', list(6, [two]), [one]],
      ['another image is added', list(6, [one, two]), []],
      ['the store is restored to an earlier time', list(4, []), []],
      ['the list is created anew', list(6, [two], 'second'), []],
    ] as const;
    for (const [title, current, expected] of cases)
      t.same(findWithdrawnDigests(list(5, [one]), current), expected, title);
  },
);

void t.test(
  'syncImages keeps an image that is merely missing from the shared list, and deletes one that was explicitly removed',
  async (t) => {
    const root = temporaryDirectory(t);
    const [directory, archive] = [join(root, 'images'), join(root, 'image.tar')];
    const library = openImageLibrary({ directory, clock: systemClock });
    t.teardown(() => library.close());
    await writeImageArchive(archive, [{ name: 'app:1', layers: [await packTar([{ name: 'file', text: 'app' }])] }]);
    await library.load(archive);
    const storedDigests = () => library.store.list().map(({ manifest }) => manifest);
    const digests = storedDigests();
    const tomorrow = { ...systemClock, wallMs: () => systemClock.wallMs() + 86_400_000 };
    const options = {
      directory,
      kubeconfig: '',
      serversFile: '',
      clock: tomorrow,
      signal: new AbortController().signal,
    };
    await syncImages({ listed: [], withdrawn: new Set() }, options);
    t.equal(storedDigests().length, 1);
    const withdrawn = new Set(digests);
    await syncImages({ listed: [], withdrawn }, { ...options, clock: systemClock });
    t.same([...withdrawn], digests, 'a digest is remembered while its copy is too young to be deleted');
    await syncImages({ listed: [], withdrawn }, options);
    t.same(storedDigests(), []);
    t.equal(withdrawn.size, 0);
  },
);
