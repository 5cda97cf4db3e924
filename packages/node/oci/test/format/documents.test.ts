/**
 * Tests the parsing of image references, manifests, indexes and configs, and the defaults that a container gets from
 * its image.
 */
import t from 'tap';
import type { ContainerConfig } from '@flotilla/cri';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { applyImage, chainIds, parseImageConfig } from '../../dist/format/image-config.js';
import { formatImageName, parseImageName, parseTag } from '../../dist/format/image-name.js';
import { resolveUser } from '../../dist/format/image-user.js';
import { choosePlatform, parseManifest } from '../../dist/format/manifest.js';
import {
  findSharedImage,
  parseSharedImages,
  sharedImageKey,
  sharedImagesMap,
  storedImageName,
} from '../../dist/format/shared-images.js';
import { encodeJson, mediaTypes, sha256 } from '../support/library.ts';

const digest = sha256('a');
const unusable = (why: string): string => `IMAGE_PULL_FAILED: the image can't be used: ${why}`;

t.test("parseImageName follows Docker's grammar for image references", async (t) => {
  const tail = [
    'a__b/c---d.e_f/gh__ij-kl:_V1.0-x',
    `a:${'t'.repeat(128)}`,
    `${'r'.repeat(255)}:1`,
    `a@sha512:${'0'.repeat(128)}`,
  ];
  const canonical = [
    'Host/a:1',
    'my-reg.ex-1.com:65535/a:1',
    '[fd00::A]:5000/a:1',
    ...tail.map((rest) => `r.io/${rest}`),
  ];
  for (const name of canonical) t.equal(formatImageName(parseImageName(name)), name);
  t.strictSame(parseImageName('a.b:5000'), { host: 'docker.io', repository: 'library/a.b', version: { tag: '5000' } });
  const invalid = {
    'a/B': ': repository name must be lowercase',
    'a:-1': ': "-1" is not a valid tag',
    'a:': ': "" is not a valid tag',
    [`a:${'t'.repeat(129)}`]: `: "${'t'.repeat(129)}" is not a valid tag`,
    [`a@${digest}0`]: `: "${digest}0" is not a valid digest`,
    [`a@x${digest}`]: `: "x${digest}" is not a valid digest`,
    ...Object.fromEntries(
      ['-r.io/a', 'r-.io/a', 'r.io:123456/a', 'r.io:x/a', 'a___b', 'a/b.', `r.io/${'r'.repeat(256)}`].map((name) => [
        name,
        '',
      ]),
    ),
  };
  for (const [name, why] of Object.entries(invalid)) {
    const expected = `IMAGE_NAME_INVALID: couldn't parse image name "${name}": invalid reference format${why}`;
    t.equal(await describeFailure(() => parseImageName(name)), expected);
  }
  t.equal(
    await describeFailure(() => parseTag(`a@${digest}`)),
    `IMAGE_NAME_INVALID: "a@${digest}" has a digest: write NAME or NAME:TAG`,
  );
});

const config = { mediaType: 'application/vnd.docker.container.image.v1+json', digest, size: 0 };

t.test('parseManifest drops invalid optional fields from descriptors', async (t) => {
  const urls = ['https://a/b', 'http://a/b', 'file:///http:', 'http://[', 5];
  const layers = [
    { digest, size: 5, urls, annotations: { a: 'b' }, platform: { os: 'linux', architecture: 'arm', variant: 7 } },
    { digest, size: 6, urls: 'http://a', annotations: 'x', platform: { os: 'linux' } },
  ];
  const plain = { mediaType: '', digest, platform: undefined, annotations: {} };
  t.strictSame(parseManifest(encodeJson({ config, layers })), {
    config: { ...plain, ...config },
    layers: [
      {
        ...plain,
        size: 5,
        urls: urls.slice(0, 2),
        annotations: { a: 'b' },
        platform: { os: 'linux', architecture: 'arm', variant: undefined },
      },
      { ...plain, size: 6 },
    ],
  });
  t.doesNotThrow(() => parseManifest(encodeJson({ config, layers: Array(500).fill(config) })));
  t.doesNotThrow(() => parseManifest(encodeJson({ manifests: [config], layers: [] })));
});

t.test('parseManifest rejects a manifest that no node could use, and gives the reason', async (t) => {
  const incomplete = 'a descriptor in its manifest lacks a media type, a sha256 digest or a size';
  const changes = [
    { mediaType: 1 },
    { digest: `../${digest}` },
    { digest: `${digest}/..` },
    { digest: [digest] },
    { size: -1 },
    { size: '1' },
  ];
  const cases: readonly (readonly [unknown, string])[] = [
    [[], 'its manifest is not an object'],
    [{ config }, 'its manifest is neither OCI nor Docker v2 schema 2'],
    [{ layers: [] }, 'its manifest is neither OCI nor Docker v2 schema 2'],
    [{ config: { ...config, mediaType: 'helm' }, layers: [] }, 'it is not a container image but helm'],
    [{ config, layers: Array(501).fill(config) }, 'it has 501 layers; the maximum is 500'],
    [{ manifests: [null] }, 'a descriptor in its manifest is not an object'],
    [
      { config, layers: [], mediaType: 'application/vnd.docker.distribution.manifest.list.v2+json' },
      'its manifest claims to be both a manifest and an index',
    ],
    ...changes.map((change) => [{ manifests: [{ ...config, ...change }] }, incomplete] as const),
  ];
  for (const [document, why] of cases)
    t.equal(await describeFailure(() => parseManifest(encodeJson(document))), unusable(why));
  await t.rejects(async () => parseManifest(Buffer.from('{')), {
    message: 'its manifest is not valid JSON',
    cause: SyntaxError,
  });
});

t.test(
  'choosePlatform picks the highest CPU variant that the machine can run from a multi-platform image index',
  async (t) => {
    const parsePlatform = (text: string) => {
      const [os = '', architecture = '', variant] = text.split('/');
      return { os, architecture, variant };
    };
    const choose = (machine: string, offered: string): string => {
      const manifests = offered
        .split(' ')
        .map((text) => ({ ...config, mediaType: text, platform: text === 'any' ? undefined : parsePlatform(text) }));
      const index = parseManifest(encodeJson({ mediaType: mediaTypes.index, manifests }));
      return 'manifests' in index ? choosePlatform(index, parsePlatform(machine)).mediaType : '';
    };
    const cases = [
      ['linux/amd64', 'windows/amd64 linux/386 linux/amd64/v3 linux/amd64 linux/amd64/v1', 'linux/amd64/v1'],
      ['linux/amd64', 'linux/arm64 linux/386', 'linux/386'],
      ['linux/arm64', 'linux/arm64/v9 linux/arm64/v10 linux/arm64/v8.0', 'linux/arm64/v8.0'],
      ['linux/arm/v6', 'linux/arm/v5 linux/arm/v7 linux/arm/v6', 'linux/arm/v6'],
      ['linux/s390x', 'linux/amd64 any', 'any'],
    ] as const;
    for (const [machine, offered, expected] of cases) t.equal(choose(machine, offered), expected);
    const why = 'no match for platform in manifest: the node is linux/arm/v6, the image is for linux/386, linux/arm/v7';
    t.equal(await describeFailure(() => choose('linux/arm/v6', 'linux/386 linux/arm/v7')), unusable(why));
  },
);

const parseConfig = (fields: unknown) => parseImageConfig(encodeJson({ config: fields }));

t.test('parseImageConfig ignores fields of the wrong type, and rounds durations up to whole seconds', async (t) => {
  const empty = {
    entrypoint: [],
    command: [],
    environment: [],
    user: '',
    workingDirectory: '',
    volumes: [],
    stopSignal: '',
    healthcheck: undefined,
    diffIds: [],
  };
  t.strictSame([parseConfig(null), parseConfig({ Cmd: 'a', User: 5, Volumes: 'ab', Healthcheck: [] })], [empty, empty]);
  const Healthcheck = { Test: ['CMD', 'x'], Interval: 1e9 + 1, Timeout: 1e30, StartPeriod: 5e9, Retries: 3 };
  const full = {
    Entrypoint: ['e', 1],
    Cmd: ['c'],
    Env: ['A=1'],
    User: 'u',
    WorkingDir: '/w',
    Volumes: { '/v': {} },
    StopSignal: '3',
    Healthcheck,
  };
  t.strictSame(parseConfig(full), {
    entrypoint: ['e'],
    command: ['c'],
    environment: ['A=1'],
    user: 'u',
    workingDirectory: '/w',
    volumes: ['/v'],
    stopSignal: '3',
    healthcheck: { test: ['CMD', 'x'], intervalSeconds: 2, timeoutSeconds: 1e6, startPeriodSeconds: 5, retries: 3 },
    diffIds: [],
  });
  t.hasStrict(parseConfig({ Healthcheck: { Interval: -5e9, Retries: '3' } }).healthcheck, {
    intervalSeconds: 0,
    retries: 0,
  });
  for (const id of [`../${digest}`, `${digest}/..`]) {
    const parse = () => parseImageConfig(encodeJson({ rootfs: { diff_ids: [digest, id] } }));
    t.equal(await describeFailure(parse), unusable('its config lists no layer digests'));
  }
  t.equal(await describeFailure(() => parseImageConfig(encodeJson(1))), unusable('its config is not an object'));
  const [b, c] = [sha256('b'), sha256('c')];
  t.strictSame(chainIds([digest, b, c]), [
    digest,
    sha256(`${digest} ${b}`),
    sha256(`${sha256(`${digest} ${b}`)} ${c}`),
  ]);
});

const accounts = {
  passwd: '\nroot:x:0:0::/admin:/bin/sh\n web:x:101:102::/srv:/bin/sh\nhomeless:x:103:104\r\n2nd:x:105:106::/2:\n',
  group: 'root:x:0:\nstaff:x:50:a,web\r\nwebs:x:51:webmaster\nshort:x:52\n\n',
};

t.test(
  "resolveUser uses the image's /etc/passwd and /etc/group, and the pod's IDs override the image's USER",
  async (t) => {
    const cases = [
      ['', undefined, undefined, [0, 0, [], '/admin']],
      ['web', undefined, undefined, [101, 102, [50], '/srv']],
      ['101:short', undefined, undefined, [101, 52, [50], '/srv']],
      ['homeless:7', undefined, undefined, [103, 7, [], '/']],
      ['2nd', undefined, undefined, [105, 106, [], '/2']],
      ['999', undefined, undefined, [999, 0, [], '/']],
      ['absent:absent', 101, undefined, [101, 102, [50], '/srv']],
      ['web:staff', undefined, 0, [101, 0, [50], '/srv']],
    ] as const;
    for (const [image, uid, gid, expected] of cases)
      t.strictSame(Object.values(resolveUser({ image, uid, gid }, accounts)), expected, image);
    const resolve = (image: string) =>
      resolveUser({ image, uid: undefined, gid: undefined }, { passwd: '', group: '' });
    t.strictSame(resolve(''), { uid: 0, gid: 0, groups: [], home: '/' });
    const failure = (what: string, file: string) =>
      `INVALID_CONTAINER: the container runs as ${what}, which the image's /etc/${file} does not have`;
    t.equal(await describeFailure(() => resolve('web1')), failure('user "web1"', 'passwd'));
    t.equal(await describeFailure(() => resolve('1:staff')), failure('group "staff"', 'group'));
    t.throws(() => resolve('4294967295'), { code: 'INVALID_CONTAINER' });
  },
);

const bare = { command: [], args: [], envs: [], working_dir: '' };
const apply = (container: object, image: object) =>
  applyImage({ ...bare, ...container } as unknown as ContainerConfig, parseConfig(image), accounts);

t.test('a container does not inherit the variables of its image that it unsets', async (t) => {
  const { envs } = apply({ unset_envs: ['A'] }, { Cmd: ['a'], Env: ['A=1', 'AB=2'] });
  t.strictSame(envs.slice(1), [{ key: 'AB', value: '2' }]);
});

t.test("a pod's command and args replace the image's ENTRYPOINT and CMD as in Kubernetes", async (t) => {
  const cases = [
    [{}, [['entry'], ['cmd']]],
    [{ args: ['arg'] }, [['entry'], ['arg']]],
    [{ command: ['own'] }, [['own'], []]],
    [{ command: ['own'], args: ['arg'] }, [['own'], ['arg']]],
  ] as const;
  for (const [container, expected] of cases) {
    const { command, args } = apply(container, { Entrypoint: ['entry'], Cmd: ['cmd'] });
    t.strictSame([command, args], expected);
  }
  t.equal(
    await describeFailure(() => apply({}, {})),
    'INVALID_CONTAINER: no command specified: neither the pod nor the image has one',
  );
});

t.test(
  "applyImage uses the image's environment, working directory, stop signal and user unless the pod sets its own",
  async (t) => {
    const image = { Cmd: ['a'], Env: ['A=b=c', 'BARE'], WorkingDir: '/w', StopSignal: 'SIGQUIT', User: 'web' };
    const ids = (uid: number, gid: number, supplemental_groups: number[]) => ({
      run_as_user: { value: uid },
      run_as_group: { value: gid },
      supplemental_groups,
    });
    t.strictSame(apply({ envs: [{ key: 'A', value: 'pod' }] }, image), {
      command: [],
      args: ['a'],
      working_dir: '/w',
      stop_signal: 'SIGQUIT',
      envs: [
        ['HOME', '/srv'],
        ['A', 'b=c'],
        ['BARE', ''],
        ['A', 'pod'],
      ].map(([key, value]) => ({ key, value })),
      linux: { security_context: ids(101, 102, [50]) },
    });
    const linux = { resources: {}, security_context: { privileged: true, ...ids(101, 9, [8, 50]) } };
    const own = apply({ working_dir: '/own', linux }, { Cmd: ['a'], WorkingDir: '/w' });
    t.strictSame([own.working_dir, 'stop_signal' in own], ['/own', false]);
    t.strictSame(own.linux, { resources: {}, security_context: { privileged: true, ...ids(101, 9, [50, 8]) } });
    t.hasStrict(
      apply({ linux: { security_context: { run_as_username: 'homeless' } } }, image).linux?.security_context,
      ids(103, 104, []),
    );
    const strict = { supplemental_groups: [8], supplemental_groups_policy: 'Strict' } as const;
    t.strictSame(
      apply({ linux: { security_context: strict } }, image).linux?.security_context?.supplemental_groups,
      [8],
    );
  },
);

t.test('findSharedImage finds an image by its tag, or by its repository and a digest', async (t) => {
  const image = { name: 'r.io/a:1', digest, index: sha256('index'), id: sha256('config'), size: 1 };
  for (const name of ['a:1', `a@${digest}`, `a@${image.index}`])
    t.equal(findSharedImage([image], `r.io/${name}`), image);
  for (const name of ['a:2', `b@${digest}`, `a@${image.id}`])
    t.equal(findSharedImage([image], `r.io/${name}`), undefined);
});

t.test('parseSharedImages skips ConfigMap values that are not valid image entries', async (t) => {
  const image = { name: 'docker.io/library/a:1', digest, id: digest, size: 1 };
  const changes = [{}, { name: 1 }, { size: '1' }, { id: `x${digest}` }, { digest: `${digest}x` }, { id: [digest] }];
  const values = ['{', 'null', ...changes.map((change) => JSON.stringify({ ...image, ...change }))];
  t.strictSame([parseSharedImages(Object.fromEntries(values.entries())), parseSharedImages()], [[image], []]);
  t.strictSame([sharedImageKey('a'), storedImageName(digest)], [digest.slice(7, 39), `localhost/shared@${digest}`]);
  t.strictSame(sharedImagesMap, { namespace: 'kube-system', name: 'flotilla-images' });
});
