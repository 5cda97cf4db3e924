/** Tests which images `flotilla compose pull` and `push` transfer, with a fake image store. */
import { emptyHome, write } from '../support/home.ts';
import { OperatingError } from '@flotilla/base';
import t from 'tap';
import type { PullFlags, PushFlags, RegistryImages } from '@flotilla/compose/commands/images/registry';

const { loadInvokedProject } = await import('@flotilla/compose/commands/session/load');
const { translate } = await import('@flotilla/compose/project');
const { pinPushedImages, withStoredDigest } = await import('@flotilla/compose/commands/images/pushed-images');
const { pullHere, push } = await import('@flotilla/compose/commands/images/registry');

t.afterEach(emptyHome);

/** Runs a command for the service `web`. Returns its messages and transfers in order, and then its error. */
async function transfer(command: typeof pullHere | typeof push, web: object, flags: PullFlags & PushFlags) {
  write('compose.yaml', { services: { db: { image: 'db' }, web: { depends_on: ['db'], ...web } } });
  const lines: string[] = [];
  const report = (line: string): void => void lines.push(line);
  const send = async (image: string): Promise<void> => {
    if (image === 'private') throw new OperatingError('DENIED', 'denied');
    if (image === 'bug') throw new TypeError('a bug');
    report(image);
  };
  const images = { pull: send, push: send, idOf: async (image: string) => (image === 'absent:1' ? undefined : 'id') };
  const invocation = {
    projectFlags: {},
    confirm: async () => false,
    services: ['web'],
    env: {},
    report,
    print: report,
    signal: new AbortController().signal,
  };
  await command(
    { ...invocation, project: await loadInvokedProject(invocation) },
    flags,
    images as unknown as RegistryImages,
  ).catch((error: Error) => report(error.message));
  return lines;
}

const quiet = { quiet: true };
const ifMissing = { quiet: true, policy: 'missing' };

void t.test('compose pull skips a present image only if its policy is missing and it has a fixed tag', async (t) => {
  for (const [web, flags, expected] of [
    [{ image: 'a:1' }, {}, [' Image a:1  Pulling', 'a:1', ' Image a:1  Pulled']],
    [{ image: 'a:10', pull_policy: 'missing' }, {}, [' Image a:10  Pulling', ' Image a:10  Skipped: it is present']],
    [{ image: 'absent:1', pull_policy: 'never' }, ifMissing, ['absent:1']],
    [{ image: 'a:latest' }, ifMissing, ['a:latest']],
    [{ image: 'host:5000/a' }, ifMissing, ['host:5000/a']],
    [{ image: 'a', build: '.', pull_policy: 'build' }, quiet, []],
    [{ image: 'a' }, { ...quiet, includeDeps: true, ignoreBuildable: true }, ['db', 'a']],
  ] as const)
    t.strictSame(await transfer(pullHere, web, flags), expected);
});

void t.test("compose pull --ignore-pull-failures ignores a registry's refusal, but not a bug", async (t) => {
  const [refusal, ignoring] = [' Image private  Failed: denied', { ...quiet, ignorePullFailures: true }];
  t.strictSame(await transfer(pullHere, { image: 'private', build: '.' }, quiet), [
    `${refusal}; \`compose build web\` builds it, and --ignore-buildable skips it`,
    'failed to pull private',
  ]);
  t.strictSame(await transfer(pullHere, { image: 'private' }, ignoring), [refusal]);
  t.strictSame(await transfer(pullHere, { image: 'bug' }, ignoring), ['a bug']);
});

void t.test('compose push sends every tag of a built image, even after a failure', async (t) => {
  t.strictSame(await transfer(push, { image: 'a', build: '.' }, {}), [' Image a  Pushing', 'a', ' Image a  Pushed']);
  t.strictSame(await transfer(push, { image: 'private', build: { context: '.', tags: ['b'] } }, quiet), [
    ' Image private  Failed: denied',
    'b',
    'failed to push private',
  ]);
});

void t.test('a remote cluster runs a built image by its digest, and only once it has been pushed', async (t) => {
  const signal = new AbortController().signal;
  const locate = async (image: string) => {
    if (image === 'absent') throw new OperatingError('IMAGE_PULL_FAILED', 'not found');
    return { id: image === 'stale' ? 'old' : 'built', digest: 'sha256:1' };
  };
  /** Returns the image of the service, and that of its hooks. */
  async function pin(web: object, { sharesImages = false } = {}) {
    write('compose.yaml', { services: { web: { build: '.', ...web } } });
    const invocation = { projectFlags: {}, services: [], env: {}, report: () => undefined, signal };
    const project = await loadInvokedProject(invocation as never);
    const pinned = await pinPushedImages({ sharesImages, signal } as never, {
      project,
      translation: translate(project, { sharesFiles: false }),
      imageIds: new Map([['web', 'built']]),
      images: { locate } as never,
    });
    const object = pinned.services.get('web');
    const hooked = withStoredDigest(project, 'web', new Map([['web', { object, pods: [] }]]) as never);
    return [object?.spec.task.image, hooked.services['web']?.image];
  }
  t.strictSame(await pin({ image: 'a:1' }), ['a:1@sha256:1', 'a:1@sha256:1']);
  t.strictSame(await pin({ image: 'stale' }, { sharesImages: true }), ['stale', 'stale']);
  await t.rejects(pin({ image: 'stale' }), /run `compose push`, because the registry has another stale/);
  await t.rejects(pin({ image: 'absent' }), /run `compose push`, because the lookup of absent failed: not found/);
  await t.rejects(pin({}), /give it an `image` in a registry, and run `compose push`/);
});
