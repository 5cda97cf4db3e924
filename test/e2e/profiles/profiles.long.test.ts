/** Follows a newcomer's first steps on each kind of machine in `profiles.ts`. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { commandsUnder, root, waitIfAsked } from '../../support/readme.ts';
import { createTerminal, followTutorial } from '../tutorials/reader.ts';
import { type Container, openContainer, profilesMissing } from './container.ts';
import { profiles } from './profiles.ts';

type Name = keyof typeof profiles;

/** The test files that once failed in each profile, by package. */
const formerFailures: Readonly<Record<Name, Readonly<Record<string, readonly string[]>>>> = {
  container: {
    'node/linux': ['remove-tree', 'container-files.integration', 'unlinked-files.integration'],
    'node/runtime': ['sandbox/keep-id.integration'],
    'node/oci': ['server/distribution-api'],
  },
  'unconfined-container': {},
  'no-sandbox': {},
  macos: { 'node/oci': ['registry/pull-and-push'] },
  minimal: {
    'node/kubelet': ['volume/volume-files'],
    'foundation/base': ['child-process.integration'],
    'node/linux': ['tree-archive', 'unlinked-files.integration'],
  },
};

const lean = '--import=./dist-test/support/runner/lean-process.js';
const onPath = commandsUnder('The `flotilla` command').join('\n');
const type = (container: Container, ...lines: readonly string[]) => container.sh([onPath, ...lines].join('\n'));

/** Types a script again and again, until it succeeds and prints the text. */
function repeat(container: Container, script: string, includes: string): Promise<void> {
  return until(`\`${script}\` succeeds`, () => type(container, script), {
    includes,
    retryOn: () => true,
    pauseMs: 500,
  });
}

/** Runs `make up` on the existing build, and returns once all three pods answer at the URL that it prints. */
async function makeUp(container: Container) {
  const up = container.start(['make', '--assume-old=runnable', 'up']);
  await up.printed(/^Logs: /m);
  const [, url] = await up.printed(/^Service web: (http\S+)/m);
  await repeat(container, 'flotilla get deployment web', ' 3/3 ');
  await repeat(
    container,
    `for _ in $(seq 30); do busybox wget -qO- ${url}; done | sort -u | grep -c '^hello from'`,
    '3',
  );
  return up;
}

/** Runs a pod that finds the API as a controller does. The API knows its ServiceAccount, which has no rights. */
async function callApiFromPod(container: Container): Promise<void> {
  const program = `const { createApiClient, findCredentials, nodes } = require('${root}packages/cli/dist/bundle/client.cjs');
    findCredentials().then((found) => createApiClient({ ...found, transport: 'auto' }).resource(nodes).list({}))
      .catch(({ message }) => console.log(message)).then(() => process.exit())`;
  const containers = [{ name: 'main', image: 'none', command: ['node', '-e', program] }];
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'caller' },
    spec: { restartPolicy: 'Never', containers },
  };
  await container.sh(`${onPath}; printf %s "$1" | flotilla apply -f -`, JSON.stringify(pod));
  await repeat(container, 'flotilla logs caller', '"system:serviceaccount:default:default" cannot list');
}

async function testFirstScreen(t: Test, container: Container, name: Name): Promise<void> {
  // A developer's own server often has the port of the example's Service.
  if (name === 'no-sandbox') await container.sh('busybox httpd -p 8080');
  const up = await makeUp(container);
  const hasSandbox = 'allowsNamespaces' in profiles[name];
  t.match(up.output(), hasSandbox ? 'pods have their own network' : 'images will not run');
  t.notMatch(up.output(), /still waiting .* did not start yet| is ready on /);
  await repeat(container, 'flotilla status', 'All is well.');
  // A pod in the sandbox can't read the client from the clone.
  if (!hasSandbox) await callApiFromPod(container);
  const down = 'TZ=EST5 LC_ALL=de_DE.UTF-8 flotilla down || { busybox ps -o pid,ppid,stat,comm >&2; false; }';
  t.match(await type(container, down), 'cluster local is down');
  t.equal(await up.exited, 0);
}

async function testReadme(t: Test, container: Container): Promise<void> {
  await makeUp(container);
  t.match(await type(container, ...commandsUnder('Kill a leader')), 'acknowledged writes are in the store');
  t.match(await type(container, ...commandsUnder('A gRPC client')), /^ADDED node-3$/m);
  t.match(await type(container, ...commandsUnder('A controller').map(waitIfAsked)), /^web-images +1 /m);
  await type(container, 'flotilla destroy --yes');
}

for (const name of Object.keys(profiles) as Name[]) {
  const test = (title: string, skip: string | false, body: (t: Test, container: Container) => Promise<void>) =>
    t.test(`${name}: ${title}`, { skip: skip || profilesMissing }, async (t) => {
      const container = await openContainer(profiles[name]);
      t.teardown(() => container.close());
      await body(t, container);
    });

  await test(
    'make up starts a healthy cluster, and the tests that once failed there pass',
    false,
    async (t, container) => {
      await testFirstScreen(t, container, name);
      for (const [directory, files] of Object.entries(formerFailures[name])) {
        for (const file of files)
          await t.resolves(container.sh(`node ${lean} packages/${directory}/dist-test/${file}.test.js`), file);
      }
    },
  );

  await test('the README and the first tutorial work', fullSizeOnly.skip, async (t, container) => {
    await testReadme(t, container);
    const prefix = ['sh', '-c', `${onPath}; exec "$@"`, 'sh'];
    await followTutorial(t, 'replicated-core.md', [createTerminal({ ...container, name }, prefix, 'sh')]);
  });

  await test('make test passes', fullSizeOnly.skip, async (t, container) => {
    await container.ownClone();
    await t.resolves(container.sh('make test'));
  });
}
