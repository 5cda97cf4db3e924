/** Tests which pods may run an image that is already on the node. */
import type { AuthConfig, Image } from '@flotilla/cri';
import t from 'tap';
import { openPullRecords } from '../../dist/container/pull-records.js';

const name = 'registry.test/shop:1';
const imageOf = (digit: string, more: Partial<Image> = {}): Image => ({
  id: `sha256:${digit.repeat(64)}`,
  repo_tags: [name],
  repo_digests: [],
  size: 1,
  username: '',
  pinned: false,
  ...more,
});

t.test('an image that was pulled with a Secret runs only with a credential that has pulled it', async (t) => {
  const [earlier, image] = [imageOf('1'), imageOf('2')];
  const [owner, other] = [
    { username: 'shop', password: 'right' },
    { username: 'shop', password: 'wrong' },
  ];
  const records = openPullRecords(`${t.testdir()}/records`, {
    listImages: () => Promise.resolve({ images: [earlier] }),
  });
  const allows = (asked: string, present: Image, ...credentials: AuthConfig[]) =>
    records.allows(asked, present, () => Promise.resolve(credentials));

  await records.restrict(name);
  t.equal(await allows(name, image, owner), false, 'after a crash during the pull');
  await records.record(name, image.id, owner);
  t.equal(await allows(name, image, other, owner), true);
  t.equal(await allows(name, image, other), false);
  t.equal(await allows(`registry.test/shop@sha256:${'3'.repeat(64)}`, image), false, 'by digest');
  t.equal(await allows(image.id, image), false, 'by ID');
  t.equal(await allows(name, earlier), true, 'it was there before');
  t.equal(await allows(name, imageOf('4', { isLocal: true })), true, 'it was built');
  await records.record(name, image.id, undefined);
  t.equal(await allows(name, image), true, 'it turned out to be public');
});
