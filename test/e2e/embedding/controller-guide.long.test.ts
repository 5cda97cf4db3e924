/**
 * Follows docs/guides/write-a-controller.md as a new user would. It runs the guide's files and commands in a project
 * that has the packed npm package installed.
 */
import { cpSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { buildKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';
import { trySandbox } from '@flotilla/runtime';
import { configMaps, createApiClient, events, leases, loadKubeconfig, pods, serviceAccounts } from 'flotilla/client';
import type { ApiClient } from 'flotilla/client';
import t from 'tap';
import { parse } from 'yaml';
import { controlPlaneMissing, startControlPlane } from '../../support/control-plane/control-plane.ts';
import { loadImages } from '../compose/project.ts';
import { longTimeouts, runCommand, smallCluster, startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { programEntries } from '../workloads/program-entries.ts';
import { installPackage, repository } from './installed-package.ts';
import { openShell } from './shell.ts';

const guide = readFileSync(join(repository, 'docs/guides/write-a-controller.md'), 'utf8');

/** Returns the first shell code block of the guide that contains `words`. */
function commandsWith(words: string): string {
  const found = [...guide.matchAll(/```sh\n([^]*?)```/g)].find(([block]) => block.includes(words))?.[1];
  if (found === undefined) throw new Error(`the guide has no command with "${words}"`);
  return found;
}

// tap ends a file with a teardown as soon as no test is pending, so nothing may be awaited between the tests.
const trial = await trySandbox();
const skip = trial.works ? missingTools('busybox') : `${trial.reason}; ${trial.remedy}`;

// This replaces the guide's `npm install`, which would need an npm registry.
const { directory: project, remove } = await installPackage(['@types/node']);
t.teardown(remove);
symlinkSync(join(repository, 'node_modules/.bin/tsc'), join(project, 'node_modules/.bin/tsc'));
writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
cpSync(join(repository, 'examples/controller'), project, { recursive: true });

const read = (name: string): string => readFileSync(join(project, name), 'utf8');

function untilGreeted(client: ApiClient, text: string | undefined): Promise<void> {
  return until(`the ConfigMap says ${text}`, async () => {
    const { items } = await client.resource(configMaps).list({ fieldSelector: 'metadata.name=first' });
    return items[0]?.data?.['text'] === text;
  });
}

async function leaseHolder(client: ApiClient): Promise<string> {
  return (await client.resource(leases).get({ namespace: 'kube-system', name: 'greeter' })).spec?.holderIdentity ?? '';
}

const logs = ['one.log', 'two.log'];
const untilBothCampaign = (): Promise<void> =>
  until('both replicas campaign', () => logs.every((log) => read(log).includes('"waiting to lead"')));
const leaderLogs = (): readonly string[] => logs.filter((log) => read(log).includes('"msg":"leading"'));

t.test(
  "the controller guide's programs compile in strict mode, and define the same CRD as add-a-kind.md",
  async (t) => {
    const { code, stdout } = await runCommand('npx', ['tsc'], { cwd: project });
    t.strictSame({ code, stdout }, { code: 0, stdout: '' });
    t.ok(read('greeter.ts').split('\n').length <= 20, 'the controller has at most 20 lines');
    const { greetings } = (await import(pathToFileURL(join(project, 'greeting.js')).href)) as {
      readonly greetings: { readonly definition: object };
    };
    t.same(greetings.definition, parse(read('greeting-kind.yaml')));
  },
);

t.test(
  'the controller from write-a-controller.md reconciles, fails over and runs as a Deployment on Flotilla',
  { skip },
  async (t) => {
    // Run the cluster as the test's own user. That user builds the image in the project, and must share an image store
    // with the cluster.
    const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, runtime: 'sandbox', keepsRoot: true });
    const client = createApiClient({ ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'rest' });
    t.teardown(() => client.close());
    const run = openShell(t, project, { KUBECONFIG: cluster.kubeconfig, HOME: cluster.directory });
    // The steps are not subtests, because each depends on the previous one and a step that throws should end the whole
    // test.
    const step = async (title: string, work: () => Promise<void>): Promise<void> => {
      t.comment(title);
      await work();
    };

    await step(
      'one of two controller replicas becomes leader without errors, reconciles a Greeting, and recreates its deleted ConfigMap',
      async () => {
        await run(commandsWith('node install.js'));
        await untilGreeted(client, 'Hello, Ada!');
        await untilBothCampaign();
        await until('the Event is written', async () =>
          (await client.resource(events).list()).items.some(({ reason }) => reason === 'Greeted'),
        );
        t.match(await run(commandsWith('get events')), /Hello, Ada![^]*Greeted[^]*greeter +\S+_\d+_/);
        t.equal(leaderLogs().length, 1);
        t.notMatch(read('one.log') + read('two.log'), /"level":"(warn|error)"/);
        await client.resource(configMaps).delete({ namespace: 'default', name: 'first' });
        await untilGreeted(client, 'Hello, Ada!');
      },
    );

    await step('both controller replicas serve health checks and metrics', async () => {
      for (const log of logs) {
        const get = (path: string) => fetch(`http://127.0.0.1:${/"port":(\d+)/.exec(read(log))?.[1]}${path}`);
        for (const path of ['/livez', '/readyz']) t.equal(await (await get(path)).text(), 'ok');
        const metrics = await (await get('/metrics')).text();
        const leads = leaderLogs().includes(log);
        t.match(metrics, `leader_election_master_status{name="greeter"} ${Number(leads)}`);
        if (leads) t.match(metrics, /workqueue_adds_total\{name="greeter"\} [1-9]/);
      }
    });

    await step('the standby replica takes over from a killed leader, and exits cleanly on SIGTERM', async () => {
      await run(commandsWith('kill -9'));
      await untilGreeted(client, 'Hello, Grace!');
      t.equal(leaderLogs().length, 2);
      const survivor = /_(\d+)_/.exec(await leaseHolder(client))?.[1];
      t.match(await run(`${commandsWith('kill $(')}wait ${survivor}; echo "exit code $?"`), 'exit code 0');
    });

    await step('the controller runs as a Deployment, from a built image and with the documented roles', async () => {
      const node = realpathSync(process.execPath);
      const layers = [await packTar([...busyboxEntries(), ...programEntries(node)])];
      await loadImages(cluster, [{ name: 'node:22', layers, config: { Env: [`PATH=/bin:${dirname(node)}`] } }]);
      await run(commandsWith('image build'));
      await untilGreeted(client, 'Hello, Edsger!');
      await until('both pods are ready', async () => {
        const { items } = await client.resource(pods).list({ labelSelector: 'app=greeter' });
        return items.filter(({ status }) => status?.containerStatuses?.[0]?.ready).length === 2;
      });
      const [name = ''] = (await leaseHolder(client)).split('_');
      const log = await run(`flotilla logs ${name}`);
      t.match(log, '"msg":"leading"');
      t.notMatch(log, /"level":"(warn|error)"/, 'its election is fenced, and it lacks no permission');

      await client.resource(pods).delete({ namespace: 'default', name });
      await until('another pod leads', async () => !(await leaseHolder(client)).startsWith(name));
      await run('flotilla delete greeting first');
      await untilGreeted(client, undefined);
    });
  },
);

t.test(
  "on upstream kube-apiserver, two replicas of the guide's controller fail over using only the documented roles",
  { skip: controlPlaneMissing() },
  async (t) => {
    const { kubeconfig, server, tls } = await startControlPlane(t, { store: 'real', apiserver: 'real' });
    const client = createApiClient({ server, tls, transport: 'rest' });
    t.teardown(() => client.close());
    const run = openShell(t, project, { KUBECONFIG: kubeconfig });
    await run('node install.js; flotilla apply -f rbac.yaml -f first-greeting.yaml');
    const account = { namespace: 'default', name: 'greeter' };
    const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', metadata: account, spec: {} };
    const { status } = (await client.resource(serviceAccounts).subresource('token').create(account, request)) as {
      readonly status: { readonly token: string };
    };
    const content = {
      clusterName: 'real',
      server,
      authority: tls.ca,
      user: 'greeter',
      credential: { token: status.token },
    };
    writeFileSync(join(project, 'account'), JSON.stringify(buildKubeconfig(content)));

    await run(logs.map((log) => `: > ${log}; KUBECONFIG=account node greeter.js 2> ${log} &`).join('\n'));
    await untilGreeted(client, 'Hello, Ada!');
    await untilBothCampaign();
    t.equal(leaderLogs().length, 1);
    t.match(read(leaderLogs()[0] ?? ''), 'does not support fencing');

    const leader = /_(\d+)_/.exec(await leaseHolder(client))?.[1];
    await run(`kill ${leader}; wait ${leader}; sed s/Ada/Grace/ first-greeting.yaml | flotilla apply -f -`);
    await untilGreeted(client, 'Hello, Grace!');
    t.equal(leaderLogs().length, 2);
    t.match((await client.resource(events).list({ namespace: 'default' })).items, [{ reason: 'Greeted' }]);
  },
);
