/**
 * Tests that an ordinary user's default cluster starts again under difficult conditions: with a leftover webhook, and
 * after its project was moved or copied.
 */
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import t from 'tap';
import { type Output, flotillaCommand, runCommand } from '../../support/cluster.ts';
import { stateBaseOfProject } from '../../support/project-state.ts';
import { missingTools } from '../../support/tools.ts';
import { give, unprivilegedUser } from '../../support/unprivileged.ts';

/**
 * A claim, and a pod that appends a line to a file in that claim at each start. The pod runs as uid 999, so the host
 * user who runs the cluster cannot remove its files directly.
 */
const database = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: db }
spec:
  terminationGracePeriodSeconds: 0
  securityContext: { runAsUser: 999, runAsGroup: 999 }
  volumes: [{ name: d, persistentVolumeClaim: { claimName: data } }]
  containers:
    - name: db
      image: none
      command: [sh, -c, 'mkdir -p -m 700 /d/db; echo start >>/d/db/starts; grep -c start /d/db/starts; exec sleep 3600']
      volumeMounts: [{ name: d, mountPath: /d }]
`;

const webhookFor = (resources: string): string => `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: { name: left-over }
webhooks:
  - name: left-over.example.test
    admissionReviewVersions: [v1]
    sideEffects: None
    rules: [{ apiGroups: ['*'], apiVersions: ['*'], operations: [CREATE, UPDATE], resources: [${resources}] }]
    clientConfig: { service: { name: gone, namespace: default } }
`;

await t.test(
  'the default cluster can be restarted, copied, moved and destroyed after it has been in use',
  { skip: whereAllowed.skip || missingTools('newuidmap') },
  async (t) => {
    const home = await mkdtemp(join(tmpdir(), 'flotilla-second-day-'));
    const user = unprivilegedUser(flotillaCommand);
    let project = join(home, 'old');
    mkdirSync(project);
    for (const directory of [home, project]) give(directory, user);
    const env = { ...process.env, HOME: home, XDG_STATE_HOME: '', KUBECONFIG: '' };
    const run = (line: string, { input = '' } = {}): Promise<Output> =>
      runCommand(process.execPath, [flotillaCommand, ...line.split(' ')], { ...user, cwd: project, env, input });
    const flotilla = async (line: string, input = ''): Promise<string> => {
      const { code, stdout, stderr } = await run(line, { input });
      if (code !== 0) throw new Error(`flotilla ${line}: ${stderr}`);
      return stdout;
    };
    const untilStart = (count: number, flags = ''): Promise<void> =>
      until(
        `the volume has seen ${count} starts`,
        async () => (await run(`logs db --tail 1${flags}`)).stdout === `${count}\n`,
      );
    t.teardown(async () => {
      await run('down');
      rmSync(home, { recursive: true, force: true });
    });

    await flotilla('up --detach');
    await until('pods are admitted', async () => (await run('apply -f -', { input: database })).code, { equals: 0 });
    await untilStart(1);
    const base = stateBaseOfProject(project, env);
    const running = readFileSync(join(base, 'single/running.json'), 'utf8');
    const { pid, server } = JSON.parse(running) as { readonly pid: number; readonly server: string };

    await t.test("a copy of a cluster's state directory runs next to the original, with its own volumes", async (t) => {
      const [copy, flags] = [join(home, 'copy'), ' --state-dir ../copy'];
      // Pause the cluster, because the store's files must not change while they are copied.
      process.kill(pid, 'SIGSTOP');
      await runCommand('unshare', ['--map-root-user', '--map-auto', 'cp', '-a', base, copy], user);
      process.kill(pid, 'SIGCONT');
      // Rename the copied state directory. Its store members and its kubelet still know the cluster by its old name.
      renameSync(join(copy, 'single'), join(copy, 'My copy (2)'));
      t.teardown(() => run(`down${flags}`));
      t.match(await run(`down${flags}`), { code: 1, stderr: /no cluster is up/ });
      t.match(await run(`up --detach${flags}`), { code: 0, stderr: /^$/ });
      await untilStart(2, flags);
      t.equal((await run(`destroy --yes${flags}`)).code, 0);
      t.equal(await flotilla('logs db'), '1\n', "the original's pod was not restarted");
    });

    await t.test(
      "a cluster starts after its project directory is moved, even if an admission webhook is unreachable and the API server's port is taken",
      async (t) => {
        await flotilla('apply -f -', webhookFor('services, configmaps, namespaces'));
        await flotilla('delete service kube-dns -n kube-system');
        await flotilla('down');
        project = join(home, `Ann's "new", a:b ü船 \\n ${'long'.repeat(30)}`);
        renameSync(join(home, 'old'), project);
        const squatter = createServer().listen(Number(new URL(server).port), '127.0.0.1');
        t.teardown(() => void squatter.close());
        await once(squatter, 'listening');
        const stuck = /! the Service kube-dns can't be written: .*left-over\.example\.test/;
        writeFileSync(join(project, 'map.yaml'), '{ apiVersion: v1, kind: ConfigMap, metadata: { name: a } }');
        t.match(await run('up --detach --apply map.yaml'), {
          code: 1,
          stdout: stuck,
          stderr: /is up, but applying map\.yaml failed/,
        });
        t.match((await run('status')).stdout, stuck);
        await untilStart(2);
        t.notOk(existsSync(join(home, 'old')));

        await flotilla('delete validatingwebhookconfiguration left-over');
        await until('nothing is stuck', async () => !stuck.test((await run('status')).stdout));
        t.match(await flotilla('get service kube-dns -n kube-system'), /kube-dns/);
      },
    );

    await t.test("flotilla volume export and import preserve the owners of a volume's files", async (t) => {
      t.match(await run('volume export data -o data.tgz'), { code: 0, stderr: /^exported claim data/m });
      t.match(await run('volume export data -o gone/data.tgz'), { code: 1, stderr: /there is no directory .*gone: / });
      t.match(await run('volume import data data.tgz --replace'), { code: 1, stderr: /is used by pod db/ });
      await flotilla('apply -f -', database.split('---')[0]?.replace('name: data', 'name: restored'));
      await flotilla('volume import restored data.tgz');
      t.match(await run('volume import restored data.tgz'), { code: 1, stderr: /has files: --replace/ });
      t.match(await run('volume import restored - --replace', { input: 'no archive' }), { code: 1 });
      const listing = await runCommand('tar', ['-tv'], { input: await flotilla('volume export restored') });
      t.match(listing.stdout, /drwx------ 999\/999 .* \.\/db\/\n.* 999\/999 +12 .*starts/);
    });

    await t.test(
      'a volume whose directory was deleted is reported as lost, and starts empty only after flotilla volume reset',
      async (t) => {
        const volumes = join(dirname((await flotilla('kubeconfig --path')).trim()), 'volumes');
        const directory = readdirSync(volumes).find((name) => name.endsWith('_restored')) ?? '';
        renameSync(join(volumes, directory), join(home, 'lost'));
        const pod = database
          .split('---')[1]
          ?.replace('name: db }', 'name: other }')
          .replace('claimName: data', 'claimName: restored');
        await flotilla('apply -f -', pod);
        const remedy =
          /restored has lost its data.*\n?.*flotilla volume import restored FILE.*flotilla volume reset restored/;
        await until('the pod has an event', async () => remedy.test(await flotilla('get events')));
        t.match((await run('status')).stdout, remedy);
        t.match(await flotilla('volume list'), /data +- +present +[\d.]+ kB +never\n.*restored +- +missing/);
        await flotilla('volume reset restored');
        await until('the pod starts on an empty volume', async () => (await run('logs other')).stdout, {
          equals: '1\n',
        });
        await flotilla('delete pod other');
      },
    );

    await t.test(
      'a cluster starts although a failing admission webhook rejects every write, and becomes ready once the webhook is deleted',
      fullSizeOnly,
      async (t) => {
        await flotilla('apply -f -', webhookFor("'*/*'"));
        await flotilla('down');
        t.match(await flotilla('up --detach'), /! not ready after 60 s without progress: [^]*is up but not ready/);
        await flotilla('delete validatingwebhookconfiguration left-over');
        await until('it is ready', async () => /^cluster single .* is up: /.test((await run('status')).stdout));
        await untilStart(3);
      },
    );

    await t.test(
      "no pod is lost when the cluster's pod and Service CIDRs change while a failing admission webhook rejects writes to Nodes",
      fullSizeOnly,
      async (t) => {
        await flotilla('apply -f -', webhookFor('nodes, services'));
        await flotilla('down');
        const network = { podRange: '172.22.0.0/16', serviceRange: '172.20.0.0/24' };
        writeFileSync(join(project, 'single.yaml'), JSON.stringify({ network }));
        await flotilla('up --detach --config ./single.yaml');
        await until('the Node is refused', async () =>
          /a Node can't be made to match/.test((await run('status')).stdout),
        );
        t.match(await flotilla('get nodes,pods'), /node-1[^]*db/);
        await until('the API has moved', () => flotilla('get services'), { includes: '172.20.0.1' });
        await flotilla('delete validatingwebhookconfiguration left-over');
        await until('the Node has moved', () => flotilla('get nodes -o yaml'), { includes: '172.22.0.0/24' });
        t.match(await flotilla('get pods'), 'db');
      },
    );

    await t.test(
      "close() on a cluster created by startCluster removes all its files, including those owned by its containers' subordinate uids",
      async (t) => {
        const temporary = join(home, 'tmp');
        mkdirSync(temporary);
        give(temporary, user);
        writeFileSync(join(home, 'db.yaml'), database);
        const program = `
      import { startCluster } from '${new URL('../dist/bundle/cluster.cjs', pathToFileURL(flotillaCommand)).href}';
      const cluster = await startCluster({ pods: 'real' });
      await cluster.apply('db.yaml');
      while (!/db: 1/.test(await cluster.report())) await new Promise((resolve) => setTimeout(resolve, 200));
      await cluster.close();`;
        const options = { ...user, cwd: home, env: { ...env, TMPDIR: temporary } };
        t.match(await runCommand(process.execPath, ['--input-type=module', '-e', program], options), { code: 0 });
        t.same(readdirSync(temporary), [`flotilla-code-${statSync(temporary).uid}`]);
      },
    );

    await t.test("flotilla destroy requires --yes, and removes nothing but the cluster's own directory", async (t) => {
      writeFileSync(join(base, 'notes'), '');
      t.match(await run('destroy'), { code: 1, stderr: /would remove cluster single.*--yes/ });
      for (const name of ['notes', '..']) {
        t.match(await run(`destroy ${name} --yes`), { code: 1, stderr: /there is no cluster .*, only single/ });
      }
      t.match(await flotilla('destroy --yes'), /^cluster single is destroyed\n$/m);
      t.same(readdirSync(base), ['notes', 'project.json']);
    });
  },
);
