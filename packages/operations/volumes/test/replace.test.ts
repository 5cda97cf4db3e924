/**
 * Tests moving, replacing and resetting the data of a PersistentVolumeClaim. Whatever fails, one complete copy of the
 * data must remain in use.
 */
import { nodes, persistentVolumes, sharedVolumeLabel, storageClasses } from '@flotilla/api';
import {
  apiError,
  createReadyNode,
  mergePatch,
  patchStatus,
  setNodeReady,
} from '@flotilla/api-client/test/support/objects';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { type Replacement, moveClaim, replaceClaim, resetClaim } from '../dist/index.js';
import { type VolumeCluster, createVolumeCluster, data, failing, holdKey, keeper } from './support/volume-cluster.ts';

const unusable = 'VOLUME_UNUSABLE: claim default/data';
const move = (c: VolumeCluster, to = 'b') => moveClaim(c.context, data, to);
const replace = (c: VolumeCluster, more: Partial<Replacement> = {}) =>
  replaceClaim(c.context, data, { archive: () => [Buffer.from('new')], replace: true, ...more });
const reset = (c: VolumeCluster, node?: string) => resetClaim(c.context, data, { node });
const removeNode = (c: VolumeCluster, name: string) => c.api.resource(nodes).delete({ name });
const addClass = (c: VolumeCluster, provisioner: string) =>
  c.api
    .resource(storageClasses)
    .create({ apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name: 'standard' }, provisioner });

void t.test(
  "moveClaim stops the claim's pods, switches to a verified copy on the new node, and trashes the old copy",
  async (t) => {
    const c = await createVolumeCluster('a');
    await c.addVolume('logs', 'a');
    await c.addVolume('there', 'b');
    await c.addVolume('cache', 'each');
    await c.addVolume('foreign', 'a');
    await c.addUser('db', 'a', { uses: ['data', 'logs', 'there', 'cache'] });
    await c.addUser('pending', undefined, { owner: '' });
    await move(c);
    t.strictSame(c.reports, [
      'Warning: the pods also use claim logs on node a. They stay stopped until you have moved that too',
      'stopping pod db, which may take 30 s',
      'copying claim default/data from node a to node b',
      "the copy is verified, and the claim's pods now start on node b",
      'the old copy is in the trash of node a',
    ]);
    t.strictSame(
      c.files().filter((one) => one.includes('pv-data')),
      ['b/pv-data_new: old'],
    );
    const { metadata, spec } = await c.volume();
    const directory = spec.local?.path.replace('/volumes/', '');
    t.ok(c.kubelets.disk.has(`b/${directory}`));
    t.strictSame(metadata.labels, { 'flotilla.dev/volume-node': 'b' });
    t.strictSame(metadata.annotations, {
      'pv.kubernetes.io/provisioned-by': 'flotilla.dev/local-path',
      'flotilla.dev/volume-directories': `{"b":"${directory}"}`,
      'flotilla.dev/volume-moved-from': 'a',
    });
    await move(c);
    t.equal(c.reports.length, 5, 'a repeated move does nothing');
    c.kubelets.disk.clear();
    t.match(await describeFailure(move(c)), `${unusable} has lost its data`);
  },
);

void t.test('a move or a replacement that does not fit on the disk is refused before any pod stops', async (t) => {
  const c = await createVolumeCluster('a');
  await c.addUser('db', 'a');
  c.kubelets.before['list'] = () => ({ spareBytes: 2, spareInodes: 5 });
  t.match(await describeFailure(move(c)), `${unusable} needs 3 B for a new copy, but node b has only 2 B`);
  t.match(await describeFailure(replace(c, { sizeBytes: 3 })), 'but node a has only 2 B');
  c.kubelets.before['measure'] = () => ({ bytes: 1, inodes: 6 });
  t.match(await describeFailure(move(c)), 'needs 6 inodes for a new copy, but node b has only 5');
  t.match(await describeFailure(replace(c, { sizeBytes: 1, inodes: 6 })), 'needs 6 inodes');
  t.strictSame(c.reports, []);
  await t.resolves(replace(c, { sizeBytes: 2 }));
});

void t.test('moveClaim creates an empty directory on the new node for a claim that no pod has used yet', async (t) => {
  const c = await createVolumeCluster();
  await c.addVolume('data', 'a', []);
  await move(c);
  t.strictSame(c.files(), ['b/pv-data_new: empty']);
});

void t.test(
  'rerunning moveClaim deletes the copy of a volume that was left on the old node, unless that node has been removed',
  async (t) => {
    for (const isGone of [false, true]) {
      const c = await createVolumeCluster('a');
      c.kubelets.before['discard'] = failing('busy');
      t.equal(
        await describeFailure(move(c)),
        'VOLUME_COPY_LEFT: claim default/data has moved to node b, but its old copy was not deleted (node a: busy): repeat this command to delete it',
      );
      c.kubelets.before = {};
      if (isGone) await removeNode(c, 'a');
      await move(c);
      t.strictSame(c.files(), [...(isGone ? ['a/pv-data_1: old'] : []), 'b/pv-data_new: old']);
    }
  },
);

type Step = (c: VolumeCluster) => unknown;
const nothing: Step = () => undefined;
const answer =
  (operation: string, fields: object): Step =>
  (c) =>
    (c.kubelets.before[operation] = () => fields);
/**
 * Creates three PersistentVolumes, each of which gives one Compose project access to another project's volume. Only the
 * PersistentVolume `blog` both is bound and refers to the volume under test.
 */
async function addLinks({ api }: VolumeCluster): Promise<void> {
  for (const [name, target, phase] of [
    ['blog', 'pv-data', 'Bound'],
    ['down', 'pv-data', 'Released'],
    ['other', 'pv-logs', 'Bound'],
  ] as const) {
    await api.resource(persistentVolumes).create({
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name, labels: { [sharedVolumeLabel]: target } },
      spec: {
        accessModes: ['ReadWriteOnce'],
        capacity: { storage: '1Gi' },
        hostPath: { path: '/volumes/link' },
        claimRef: { namespace: name, name: 'data' },
      },
    });
    await patchStatus(api, persistentVolumes, { name }, { phase });
  }
}
const sharedWithBlog = `${unusable} is shared with the Compose projects blog: run \`compose down\` there first`;
const refusals: readonly (readonly [
  title: string,
  place: Parameters<typeof createVolumeCluster>[0],
  prepare: Step,
  act: (c: VolumeCluster) => Promise<unknown>,
  failure: string,
])[] = [
  [
    'moving a claim whose volume all nodes share',
    'shared',
    nothing,
    move,
    `${unusable} needs no move: the nodes of a local cluster share their volumes`,
  ],
  [
    'moving a claim that has a directory on every node',
    'each',
    nothing,
    move,
    `${unusable} has different files on each node: use \`volume export\` and \`import\` with --node`,
  ],
  [
    'moving a claim to an unknown node',
    'a',
    nothing,
    (c) => move(c, 'x'),
    `${unusable} can't go to node x, which does not exist`,
  ],
  [
    'moving a claim to a node that is not Ready',
    'a',
    (c) => setNodeReady(c.api, 'b', false),
    move,
    `${unusable} can't go to node b, which is not Ready`,
  ],
  [
    'moving a claim to a node that stores no volumes',
    'a',
    (c) => createReadyNode(c.api, 'x'),
    (c) => move(c, 'x'),
    `${unusable} can't go to node x, which keeps no volumes`,
  ],
  [
    'moving a claim away from a node that is not Ready',
    'a',
    (c) => setNodeReady(c.api, 'a', false),
    move,
    `${unusable} can't be reached: node a is not Ready. If the machine is gone for good, say so with \`flotilla node remove a\``,
  ],
  [
    'moving a claim that a pod without a controller uses',
    'a',
    (c) => c.addUser('p', 'a', { owner: '' }),
    move,
    `${unusable} is used by pod p, which no controller would recreate: delete the pod first, and create it again afterwards`,
  ],
  [
    "moving a claim to a node that its pod's node selector excludes",
    'a',
    (c) => c.addUser('p', 'a', { spec: { nodeSelector: { disk: 'a' } } }),
    move,
    `${unusable} can't be moved, because pod p can't run on node b: change its node selector or node affinity first`,
  ],
  [
    'moving a claim whose files change during the copy',
    'a',
    answer('read', { changes: 'x grew' }),
    move,
    `${unusable} was written to on node a during the move, although its pods are stopped:\nx grew`,
  ],
  [
    'moving a claim whose archive is corrupted in transit',
    'a',
    answer('read', { sha256: '0' }),
    move,
    'VOLUME_TRANSFER_FAILED: the archive from node a did not arrive as it was sent',
  ],
  [
    'moving a claim whose new copy differs from the original',
    'a',
    answer('checksum', { sha256: '0' }),
    move,
    'VOLUME_TRANSFER_FAILED: node b: the copy differs',
  ],
  [
    "replacing a claim's existing files without --replace",
    'a',
    (c) => c.addUser('p', 'a'),
    (c) => replace(c, { replace: false }),
    `${unusable} has files: --replace moves them to the trash`,
  ],
  [
    "replacing a claim's files with an archive that has no files",
    'a',
    nothing,
    (c) => replace(c, { archive: () => [new Uint8Array(1024)] }),
    `${unusable} has files, and the archive has none`,
  ],
  [
    "replacing a claim's data with a zero-byte archive",
    'a',
    nothing,
    (c) => replace(c, { archive: () => [] }),
    'VOLUME_TRANSFER_FAILED: the archive is empty',
  ],
  [
    'replacing the data of a claim whose node is unreachable',
    'a',
    (c) => (c.kubelets.before['list'] = failing('refused')),
    replace,
    `${unusable} can't be reached: node a: refused`,
  ],
  [
    "replacing a claim's data on an unknown node",
    'shared',
    nothing,
    (c) => replace(c, { node: 'x' }),
    `${unusable} can't go to node x, which does not exist`,
  ],
  [
    'replacing the data of a per-node claim without --node',
    'each',
    nothing,
    replace,
    `${unusable} has different files on each node: choose one with --node`,
  ],
  [
    'replacing the data of a per-node claim that has no record of its directories',
    'each',
    (c) => c.annotate('flotilla.dev/volume-directories', null),
    replace,
    `${unusable} has no record of its directories yet: upgrade the servers, and try again`,
  ],
  [
    'replacing the data of a stranded claim when no node is Ready',
    'c',
    (c) => Promise.all(['a', 'b'].map((name) => setNodeReady(c.api, name, false))),
    replace,
    `${unusable} needs a node, and none is Ready`,
  ],
  [
    'replacing the data of a stranded claim whose pods fit no node',
    'c',
    (c) => c.addUser('p', undefined, { spec: { nodeSelector: { disk: 'c' } } }),
    replace,
    `${unusable} has no node that suits its pods (pod p can't run on node a: change its node selector or node affinity first); --node chooses one anyway`,
  ],
  [
    'replacing the data of a claim that is deleted during the upload',
    'a',
    (c) =>
      (c.kubelets.before['finish'] = () =>
        patchStatus(c.api, persistentVolumes, { name: 'pv-data' }, { phase: 'Released' })),
    replace,
    `${unusable} has been deleted`,
  ],
  [
    "replacing a claim's data after the hold on the claim has expired",
    'a',
    (c) => (c.kubelets.before['finish'] = async () => void (await c.annotate(holdKey, null))),
    replace,
    'VOLUME_HELD: the hold on claim default/data has expired, so pods may have used it: try again',
  ],
  ['moving a claim that another Compose project uses', 'a', addLinks, move, sharedWithBlog],
  ['replacing the data of a claim that another Compose project uses', 'a', addLinks, replace, sharedWithBlog],
  [
    'resetting a claim that still has its data',
    'a',
    nothing,
    reset,
    `${unusable} has not lost its data, so there is nothing to reset`,
  ],
];
for (const [title, place, prepare, act, failure] of refusals) {
  void t.test(`${title} fails, and leaves the volume unchanged`, async (t) => {
    const c = await createVolumeCluster(place);
    await prepare(c);
    const state = async () => {
      const { metadata, spec } = await c.volume();
      return [c.files(), metadata.annotations, spec, c.reports.filter((text) => text.startsWith('stopping'))];
    };
    const before = await state();
    t.equal(await describeFailure(act(c)), failure);
    t.strictSame(await state(), before);
  });
}

const replacements = [
  [
    "writes the new data to the claim's current node by default",
    'a',
    undefined,
    'a',
    ['a/pv-data_new: new'],
    undefined,
  ],
  ['writes the new data to the node given by --node', 'a', 'b', 'b', ['b/pv-data_new: new'], 'a'],
  [
    'reports no node for a volume that all nodes share',
    'shared',
    undefined,
    undefined,
    ['a/pv-data_new: new', 'b/pv-data_1: old'],
    undefined,
  ],
  [
    "leaves the other nodes' directories of a per-node claim unchanged",
    'each',
    'b',
    'b',
    ['a/pv-data_1: old', 'b/pv-data_new: new'],
    undefined,
  ],
  [
    'keeps the old copy of a claim that is stranded on a removed node',
    'c',
    undefined,
    'a',
    ['a/pv-data_new: new', 'c/pv-data_1: old'],
    'c',
  ],
] as const;
for (const [title, place, asked, node, files, movedFrom] of replacements) {
  void t.test(`replaceClaim ${title}`, async (t) => {
    const c = await createVolumeCluster(place);
    await c.addUser('db', 'a');
    t.strictSame(await replace(c, { node: asked }), { node });
    t.strictSame(c.files(), files);
    t.strictSame(c.reports, place === 'each' || place === 'c' ? [] : ['stopping pod db, which may take 30 s']);
    const {
      metadata: { annotations = {} },
      spec,
    } = await c.volume();
    t.equal(annotations['flotilla.dev/volume-moved-from'], movedFrom);
    if (place === 'each')
      t.match(
        annotations['flotilla.dev/volume-directories'],
        /^\{"a":"pv-data_1","b":"pv-data_\w{12}_default_data"\}$/,
      );
    else t.match((spec.hostPath ?? spec.local)?.path, /^\/volumes\/pv-data_\w{12}_default_data$/);
  });
}

const choices: readonly (readonly [string, Step, string])[] = [
  ['that has the fewest claims', (c) => c.addVolume('x', 'a'), 'b'],
  [
    'that is not cordoned',
    async (c) => [
      await c.addVolume('x', 'b'),
      await c.api.resource(nodes).patch({ name: 'a' }, mergePatch({ spec: { unschedulable: true } })),
    ],
    'b',
  ],
  [
    "that has the other claims of the claim's pods",
    async (c) => [
      await c.addVolume('x', 'b'),
      await c.addVolume('y', 'b'),
      await c.addVolume('z', 'a'),
      await c.addUser('p', undefined, { uses: ['data', 'x'] }),
    ],
    'b',
  ],
  [
    "on which the claim's pods can run",
    async (c) => [
      await c.addVolume('x', 'a'),
      await c.addUser('p', undefined, { uses: ['data', 'x'], spec: { nodeSelector: { disk: 'b' } } }),
    ],
    'b',
  ],
  [
    'that stores volumes and is not simulated',
    async (c) => [
      await c.addVolume('x', 'a'),
      await c.addVolume('y', 'b'),
      await createReadyNode(c.api, 'bare'),
      await createReadyNode(c.api, 'fake', { annotations: { ...keeper.annotations, 'kwok.x-k8s.io/node': 'fake' } }),
    ],
    'a',
  ],
];
for (const [title, prepare, node] of choices) {
  void t.test(`for a claim stranded on a removed node, resetClaim picks a new node ${title}`, async (t) => {
    const c = await createVolumeCluster('c');
    await prepare(c);
    t.strictSame(await reset(c), { node });
    t.ok(c.files().includes(`${node}/pv-data_new: empty`));
  });
}

void t.test(
  'for a volume with a separate directory on each node, resetClaim recreates a missing directory, and forgets the directory of a removed node',
  async (t) => {
    const c = await createVolumeCluster('each');
    c.kubelets.disk.delete('a/pv-data_1');
    await removeNode(c, 'b');
    t.strictSame([await reset(c, 'a'), await reset(c, 'b')], [{ node: 'a' }, { node: 'b' }]);
    t.strictSame(c.files(), ['a/pv-data_new: empty', 'b/pv-data_1: old']);
    t.match((await c.volume()).metadata.annotations?.['flotilla.dev/volume-directories'], /^\{"a":"[\w-]+"\}$/);
  },
);

void t.test(
  'replaceClaim uploads a large archive in pieces, reports progress, and warns about lost attributes and a failed cleanup',
  async (t) => {
    const c = await createVolumeCluster('a');
    async function* archive() {
      for (const [letter, ms] of [
        ['x', 4_999],
        ['y', 1],
        ['z', 1],
      ] as const) {
        await c.clock.advance(ms);
        yield Buffer.alloc(1_500_000, letter);
      }
    }
    c.kubelets.before = { discard: failing('busy'), finish: () => ({ lostAttributes: 'user.x' }) };
    await replace(c, { archive, dropAttributes: true });
    t.ok([...c.kubelets.disk.values()][1] === ['x', 'y', 'z'].map((letter) => letter.repeat(1_500_000)).join(''));
    t.equal(c.kubelets.calls.filter((call) => call === 'write on a').length, 3);
    t.strictSame(c.reports, [
      'copied 3 MB',
      'Warning: some extended attributes or ACLs could not be set:\nuser.x',
      'Warning: the previous files were not deleted (node a: busy); `flotilla volume list` shows where they are',
    ]);
  },
);

void t.test('replaceClaim keeps the old files if the node cannot store the attributes of the new ones', async (t) => {
  const c = await createVolumeCluster('a');
  c.kubelets.before['finish'] = () => ({ lostAttributes: 'user.x' });
  await t.rejects(replace(c), { code: 'VOLUME_UNUSABLE', message: /--drop-attributes.*\nuser\.x$/ });
  t.strictSame(c.files(), ['a/pv-data_1: old']);
});

void t.test('replaceClaim succeeds if the PersistentVolume update was applied but its response was lost', async (t) => {
  for (const error of [apiError(503, 'ServiceUnavailable'), new Error('lost')]) {
    const c = await createVolumeCluster('a');
    c.kubelets.before['finish'] = () => {
      c.server.interceptAnswer = () => {
        c.server.interceptAnswer = () => undefined;
        throw error;
      };
    };
    await replace(c);
    t.strictSame(c.files(), ['a/pv-data_new: new']);
  }
});

void t.test(
  'replaceClaim keeps both copies and throws VOLUME_UNCERTAIN only if it cannot tell whether the volume was switched',
  async (t) => {
    const c = await createVolumeCluster('a');
    c.kubelets.before['finish'] = () => void (c.server.intercept = failing('down'));
    t.equal(
      await describeFailure(replace(c)),
      'VOLUME_UNCERTAIN: it is not known whether claim default/data has switched to its new copy, so both are kept: see `flotilla volume list` (down)',
    );
    t.strictSame(c.files(), ['a/pv-data_1: old', 'a/pv-data_new: new']);
    t.equal(
      c.reports[0],
      'Warning: claim default/data could not be released (down); the cluster releases it after 45 s',
    );

    const early = await createVolumeCluster('a');
    early.kubelets.before = { remove: failing('busy'), write: () => (early.server.intercept = failing('down'))() };
    t.equal(await describeFailure(replace(early)), 'VOLUME_TRANSFER_FAILED: node a: down');
    t.equal(early.reports[1], 'Warning: the new copy, which is not in use, could not be deleted (node a: busy)');
  },
);

void t.test(
  'replaceClaim first provisions a volume for an unbound claim, if its StorageClass uses the built-in provisioner',
  async (t) => {
    const c = await createVolumeCluster();
    await c.addClaim('data', { storageClassName: 'standard' });
    t.equal(
      await describeFailure(replace(c)),
      `${unusable} has no volume, and no StorageClass of the built-in provisioner`,
    );
    await addClass(c, 'flotilla.dev/local-path');
    t.equal(
      await describeFailure(replace(c, { node: 'x' })),
      `${unusable} can't go to node x, which is not a Ready node`,
    );
    t.equal(await describeFailure(replace(c)), `${unusable} has got no volume: its events say why`);
    t.equal(Math.floor(c.clock.monotonicMs() / 1000), 120);
    t.strictSame((await c.claims.get(data)).metadata.annotations, { 'volume.kubernetes.io/selected-node': 'a' });
    c.server.interceptAnswer = () => {
      c.server.interceptAnswer = () => undefined;
      return c.bind('data', 'b', []);
    };
    t.strictSame(await replace(c, { node: 'b', replace: false }), { node: 'b' });
    t.equal(c.reports[0], 'provisioning a volume for claim default/data');
    t.strictSame(c.files(), ['b/pv-data_new: new']);
  },
);
