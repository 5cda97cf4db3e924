/** Pulls with containerd and Flotilla, and pushes with skopeo and Flotilla, from a registry with each set of habits. */
import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { errorMessageOf } from '@flotilla/base';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { sampledTests } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { createHurriedClock, createImage, createIndex, openLibrary, signal } from '@flotilla/oci/test/support/library';
import {
  type Habits,
  type MockRegistry,
  credential,
  habitChoices,
  isPrivate,
  startMockRegistry,
} from '@flotilla/oci/test/support/mock-registry';
import t, { type Test } from 'tap';
import { missingTools } from '../support/tools.ts';

const registries: Readonly<Record<string, Habits>> = {
  'Docker Hub, GHCR and Quay': { auth: 'bearer', blobs: 'presigned' },
  ECR: { auth: 'basic', blobs: 'presigned' },
  'ECR Public': { auth: 'one scope', head: 'no digest', blobs: 'presigned' },
  GAR: { auth: 'access_token', blobs: 'relative redirect' },
  Harbor: { auth: 'private bearer' },
  "Kubernetes' registry": { front: 'redirect', auth: 'bearer', blobs: 'presigned' },
};

// containerd would send the credential to the host behind the redirect, which Flotilla must not do.
const combinations = Object.entries(habitChoices)
  .reduce<Habits[]>(
    (all, [name, choices]) => all.flatMap((one) => choices.map((choice) => ({ ...one, [name]: choice }))),
    [{}],
  )
  .filter((habits) => habits.front === 'none' || !isPrivate(habits));
const withOutages = Object.values(registries).flatMap((habits) =>
  habitChoices.outage.map((outage) => ({ ...habits, outage })),
);

const causes: Readonly<Record<string, RegExp>> = {
  'rate limit': /too many requests.*pull rate limit.*wait 3600 s/,
  down: /the registry responded with status 503/,
  'token server down': /the token server \S+ responded with status 503 \(maintenance\)/,
  policy: /status 412 \(the image has critical vulnerabilities\)/,
};

const login = `${credential.username}:${credential.password}`;
const failureOf = (work: Promise<unknown>): Promise<string | undefined> => work.then(() => undefined, errorMessageOf);
const run = (program: string, args: readonly string[]) =>
  failureOf(promisify(execFile)(program, args, { env: { PATH: process.env['PATH'], HOME: '/nonexistent' } }));

async function startContainerd(t: Test): Promise<string> {
  const directory = temporaryDirectory(t);
  const [config, socket] = [join(directory, 'config.toml'), join(directory, 'socket')];
  writeFileSync(
    config,
    'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n',
  );
  const flags = { config, address: socket, root: join(directory, 'root'), state: join(directory, 'state') };
  const child = spawn(
    'containerd',
    Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
    { stdio: 'ignore' },
  );
  t.teardown(() => child.kill('SIGKILL') && once(child, 'exit'));
  await until(() => existsSync(socket));
  return socket;
}

/** Pulls a new image twice, and returns the first failure and what the registry saw. */
async function pullTwice(t: Test, habits: Habits, pull: (image: string) => Promise<string | undefined>) {
  const registry = await startMockRegistry(t, habits);
  const { manifest, blobs } = await createImage({ layers: [[{ name: 'file', text: randomBytes(2000) }]], gzip: true });
  registry.publish('team/app:1', [createIndex(manifest), ...blobs]);
  const name = `${registry.host}/team/app:1`;
  return { failure: (await pull(name)) ?? (await pull(name)), registry };
}

const listRequests = ({ log }: MockRegistry): ReadonlySet<string> =>
  new Set(log.flatMap(({ method, kind }) => (kind === 'manifests' || kind === 'blobs' ? `${method} ${kind}` : [])));

const withContainerd = { skip: missingTools('containerd', 'ctr') || needs('other users').skip };

await t.test('Flotilla pulls wherever containerd does, with no more counted requests', withContainerd, async (t) => {
  const socket = await startContainerd(t);
  for (const [habits, options] of [...sampledTests(withOutages, 1), ...sampledTests(combinations, 23)]) {
    await t.test(Object.values(habits).join(', '), options, async (t) => {
      const flags = ['--plain-http', ...(isPrivate(habits) ? [`--user=${login}`] : [])];
      const theirs = await pullTwice(t, habits, (name) =>
        run('ctr', [`--address=${socket}`, 'content', 'fetch', ...flags, name]),
      );
      const { library } = openLibrary(t, { clock: createHurriedClock() });
      const auth = isPrivate(habits) ? credential : undefined;
      const { failure, registry } = await pullTwice(t, habits, (name) =>
        failureOf(library.pull(name, { auth, signal })),
      );
      const hasNoTokens = habits.auth === 'none' || habits.auth === 'basic';
      const cause = habits.outage === 'token server down' && hasNoTokens ? undefined : causes[habits.outage ?? ''];
      if (cause) t.match([failure, typeof theirs.failure], [cause, 'string']);
      else t.equal(failure, undefined);
      t.strictSame(registry.leaks, []);
      if (theirs.failure !== undefined)
        return t.comment(`containerd failed: ${theirs.failure.trim().split('\n').at(-1)}`);
      t.ok(
        registry.counted() <= theirs.registry.counted(),
        `${registry.counted()} and ${theirs.registry.counted()} counted`,
      );
      t.strictSame(listRequests(registry), listRequests(theirs.registry));
    });
  }
});

await t.test('Flotilla pushes wherever skopeo does', { skip: missingTools('skopeo') }, async (t) => {
  const pushable = withOutages.filter(
    ({ front, outage }) => !front && ['none', 'one 503', 'one 429', 'down'].includes(outage),
  );
  for (const habits of pushable) {
    await t.test(Object.values(habits).join(', '), async (t) => {
      const [theirs, ours] = [await startMockRegistry(t, habits), await startMockRegistry(t, habits)];
      const { library, add, root } = openLibrary(t, { clock: createHurriedClock() });
      const name = `${ours.host}/team/app:1`;
      const image = await add(
        name,
        await createImage({ layers: [[{ name: 'file', text: randomBytes(20) }]], gzip: true }),
      );
      writeFileSync(join(root, 'app.tar'), await buffer(library.save([name])));
      const flags = ['--insecure-policy', '--dest-tls-verify=false', `--dest-creds=${login}`];
      const theirFailure = await run('skopeo', [
        'copy',
        ...flags,
        `oci-archive:${root}/app.tar`,
        `docker://${theirs.host}/team/app:1`,
      ]);
      const failure = await failureOf(library.push(name, { auth: credential, signal, report() {} }));
      if (habits.outage === 'down') return void t.match([failure, typeof theirFailure], [/status 503/, 'string']);
      if (habits.outage === 'none') t.equal(theirFailure, undefined);
      t.equal(failure, undefined);
      t.strictSame(ours.content.get('team/app:1'), image.manifest);
      t.ok([image.config, ...image.layers].every((blob) => [...ours.content.values()].some((one) => one.equals(blob))));
    });
  }
});
