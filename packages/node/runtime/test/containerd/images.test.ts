/**
 * Tests the parts of the containerd image service that do not need `ctr`. Image imports are tested in
 * `machine.integration.test.ts`.
 */
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { assert } from '@flotilla/base';
import { readRegistrySettings } from '@flotilla/oci';
import { podMetadata, refusal, startCriServer } from '../support/cri-server.ts';
import { directoryWith, podConfig } from '../support/fixtures.ts';

async function openImages(t: Test, registries = readRegistrySettings()) {
  const server = await startCriServer(t);
  server.answers.PullImage = () => ({ image_ref: 'pulled by containerd' });
  const { images } = await server.open({ registries });
  assert(images !== undefined, 'containerd has images');
  return { ...server, images };
}

const named = (image: string) => ({ image: { image } });
const bare = { repo_tags: [], repo_digests: [], size: 0, username: '', pinned: false };

t.test(
  "imageStatus on containerd returns an image's names, size and user, and no image if it is missing",
  async (t) => {
    const { images, answers, requests } = await openImages(t);
    t.strictSame(await images.imageStatus(named('web')), {});
    const image = {
      id: 'sha256:a',
      repo_tags: ['web:1'],
      repo_digests: ['web@sha256:b'],
      size: 2 ** 33,
      uid: { value: 101 },
      username: '',
      pinned: true,
    };
    answers.ImageStatus = () => ({ image });
    t.strictSame(await images.imageStatus({ ...named('web'), verbose: false }), { image });
    answers.ImageStatus = () => ({ image: { id: 'sha256:a', username: 'web' } });
    t.strictSame(await images.imageStatus(named('web')), { image: { ...bare, id: 'sha256:a', username: 'web' } });
    await images.removeImage(named('web'));
    t.strictSame([requests('ImageStatus').at(-1), requests('RemoveImage')], [named('web'), [named('web')]]);
  },
);

t.test('imageStatus on containerd accepts an image name or ID, and rejects a malformed name', async (t) => {
  const { images } = await openImages(t);
  const hex = 'a1'.repeat(32);
  for (const name of [hex, `sha256:${hex}`, 'example.org/web:1'])
    await t.resolves(images.imageStatus(named(name)), name);
  for (const name of ['Web', ` ${hex}`, `${hex} `, ''])
    await t.rejects(images.imageStatus(named(name)), { code: 'IMAGE_NAME_INVALID' }, `"${name}"`);
});

t.test(
  'listImages on containerd marks an image as local if one of its tags has no digest in the same repository',
  async (t) => {
    const { images, answers, requests } = await openImages(t);
    const cases = [
      [['r:5000/web:1'], ['r:5000/other@sha256:b', 'r:5000/web@sha256:b'], false],
      [['r:5000/web:1'], [], true],
      [['r/web:1', 'r/built:1'], ['r/web@sha256:b'], true],
      [['r/web:1'], ['r/web-2@sha256:b'], true],
      [[], ['r/web@sha256:b'], false],
    ] as const;
    answers.ListImages = () => ({
      images: cases.map(([tags, digests]) => ({ repo_tags: [...tags], repo_digests: [...digests] })),
    });
    t.strictSame(
      (await images.listImages({})).images.map(({ isLocal }) => isLocal),
      cases.map(([, , isLocal]) => isLocal),
    );
    await images.listImages({ filter: named('web') });
    t.strictSame(requests('ListImages'), [{}, { filter: named('web') }]);
  },
);

t.test('listImages on containerd marks the pause image as pinned, so that it is never garbage-collected', async (t) => {
  const { images, answers, configure, requests } = await openImages(t);
  answers.ListImages = () => ({ images: [{ id: 'pause' }, { id: 'pinned', pinned: true }, { id: 'other' }] });
  answers.ImageStatus = ({ image }) => (image?.image === 'pause:3.10' ? { image: { id: 'pause' } } : {});
  const pinned = async () => (await images.listImages({})).images.filter((one) => one.pinned).map(({ id }) => id);
  t.strictSame(await pinned(), ['pinned']);
  for (const config of [null, { sandboxImage: '' }, { sandboxImage: 7 }, { sandboxImage: 'absent:1' }]) {
    configure(config);
    t.strictSame(await pinned(), ['pinned'], JSON.stringify(config));
  }
  t.strictSame(requests('ImageStatus'), [named('absent:1')]);
  configure({ sandboxImage: 'pause:3.10' });
  t.strictSame(await pinned(), ['pause', 'pinned']);
});

t.test('imageFsInfo on containerd reports the usage of each image file system', async (t) => {
  const { images, answers } = await openImages(t);
  const usage = {
    fs_id: { mountpoint: '/var/lib/containerd' },
    used_bytes: { value: 2 ** 33 },
    inodes_used: { value: 9 },
  };
  answers.ImageFsInfo = () => ({ image_filesystems: [{ timestamp: 5, ...usage }, {}] });
  t.strictSame((await images.imageFsInfo()).image_filesystems, [
    { timestamp: 5n, ...usage },
    { timestamp: 0n, fs_id: { mountpoint: '' }, used_bytes: { value: 0 } },
  ]);
});

t.test(
  "pullImage passes the pod's credentials and metadata to containerd, and recognizes an unreachable registry",
  async (t) => {
    const { images, answers, requests } = await openImages(t);
    const [image, auth] = [named('localhost:5000/web'), { username: 'me', password: 'secret' }];
    t.strictSame(await images.pullImage(image), { image_ref: 'pulled by containerd' });
    await images.pullImage({ ...image, auth, sandbox_config: podConfig() });
    const { attempt: _, ...metadata } = podMetadata;
    t.strictSame(requests('PullImage'), [image, { ...image, auth, sandbox_config: { metadata } }]);
    answers.PullImage = refusal('UNKNOWN', 'RegistryUnavailable: no route');
    await t.rejects(images.pullImage(image), { code: 'REGISTRY_UNAVAILABLE' });
  },
);

t.test('pullImage does not let containerd pull from a loopback registry unless the settings allow it', async (t) => {
  const { images, requests } = await openImages(t, readRegistrySettings(undefined, { allowsLocalhost: false }));
  for (const host of ['127.0.0.1', '127.0.0.1:5000', '[::1]:5000']) {
    const message = new RegExp(
      `^the registry ${host.replaceAll(/[[\]]/g, '.')} is not allowed: .+; to allow a registry on this machine`,
    );
    await t.rejects(
      images.pullImage(named(`${host}/web`)),
      { code: 'REGISTRY_UNAVAILABLE', message, cause: Error },
      host,
    );
  }
  await images.pullImage(named('192.0.2.7:5000/web'));
  t.strictSame(requests('PullImage'), [named('192.0.2.7:5000/web')]);
});

t.test(
  "a tenant's image pull is delegated to containerd only if an administrator has configured the registry",
  async (t) => {
    const { images, configure, requests } = await openImages(t);
    const hosts = directoryWith(t, { 'a/192.0.2.1:5000/': '', 'b/192.0.2.2_5000_/': '', 'all/_default/': '' });
    const configPath = `:${join(hosts, 'a')}:${join(hosts, 'b')}`;
    const checked: string[] = [];
    const check = async (address: string): Promise<string> => (checked.push(address), 'it is a node');
    const outcome = (host: string): Promise<string> =>
      images.pullImage({ ...named(`${host}/web`), check }).then(
        ({ image_ref: ref }) => ref,
        (error: Error & { code: string }) => `${error.code}: ${error.message}`,
      );
    const trusted = [
      ['localhost:5000', {}],
      ['192.0.2.1:5000', { configPath }],
      ['192.0.2.2:5000', { configPath }],
      ['192.0.2.3', { mirrors: { '192.0.2.3': {}, '*': {} } }],
      ['192.0.2.3', { configs: { '192.0.2.3': {} }, mirrors: null }],
    ] as const;
    for (const [host, registry] of trusted) {
      configure({ registry });
      t.equal(await outcome(host), 'pulled by containerd', `${host} with ${JSON.stringify(registry)}`);
    }
    t.strictSame(checked, []);

    const remedy = 'an administrator can allow a registry by naming it in the file of --registries';
    for (const registry of [{ mirrors: { '*': {} } }, { configPath: join(hosts, 'all') }]) {
      configure({ registry });
      for (const host of ['192.0.2.4:5000', '[2001:db8::4]:5000'])
        t.equal(
          await outcome(host),
          `REGISTRY_UNAVAILABLE: the registry ${host} is not allowed: it is a node; ${remedy}`,
        );
      await t.resolveMatch(images.pullImage({ ...named('192.0.2.4/web'), check: async () => undefined }), {
        image_ref: 'by containerd',
      });
    }
    t.strictSame(new Set(checked), new Set(['192.0.2.4', '2001:db8::4']));

    const pulls = requests('PullImage').length;
    for (const config of [null, {}, { registry: { configPath, configs: { 'registry-1.docker.io': {} } } }]) {
      configure(config);
      t.match(
        await outcome('192.0.2.5'),
        /^REGISTRY_UNAVAILABLE: .*it is a node; an administrator can allow a registry /,
        'the kubelet dials, and checks',
      );
    }
    await t.rejects(
      images.pullImage({ ...named('192.0.2.5/web'), check: () => Promise.reject(new Error('no route')) }),
      {
        code: 'REGISTRY_UNAVAILABLE',
        message: /no route; the kubelet pulls for this namespace without containerd's proxy/,
      },
    );
    t.equal(requests('PullImage').length, pulls);
  },
);
