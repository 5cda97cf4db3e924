/**
 * These tests check how the agent installs, upgrades, monitors and uninstalls Helm charts. A shell script replaces
 * `helm`, and the tests write Helm's release records themselves.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  clusterRoles,
  configMaps,
  customResourceDefinitions,
  deployments,
  jobs,
  secrets,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { helmReleases, removeDeployedWork } from '@flotilla/multicluster/apps';
import t, { type Test } from 'tap';
import { commonFlags, deployFlags, withHelm } from '../../../dist/apps/deployer/helm.js';
import { childNamespace, startDeployer, widgetDefinition } from '../../support/deployer.ts';
import { merge, web, workload } from '../../support/fleet.ts';

const digestLabel = 'multicluster.flotilla.dev/digest';
const chart = { repo: 'https://charts.example', chart: 'nginx', targetNamespace: 'shop' };
const located = 'nginx --repo=https://charts.example --version= --plain-http=false';
const { signal } = new AbortController();

const helmsDirectory = mkdtempSync(join(tmpdir(), 'flotilla-test-helm-'));
t.teardown(() => rmSync(helmsDirectory, { recursive: true }));

/**
 * Creates a fake `helm` script. The script logs its arguments and standard input, and prints the contents of the file
 * that has the subcommand's name.
 */
function createHelm() {
  const directory = mkdtempSync(`${helmsDirectory}/`);
  writeFileSync(join(directory, 'calls'), '');
  writeFileSync(join(directory, 'version'), 'v4.0.0');
  const path = join(directory, 'helm');
  const script = `#!/bin/sh
    here=${JSON.stringify(directory)}
    IFS= read -r input
    echo "$*\${input:+ < $input}" >> "$here/calls"
    [ "$1" = env ] && exec env
    [ -f "$here/$1.error" ] && { cat "$here/$1.error" >&2; exit 1; }
    if [ "$1" = pull ]; then
      for last; do crds="\${last#*=}/nginx/crds"; done
      mkdir -p "$crds"
      exec cp "$here"/*.json "$crds"
    fi
    [ ! -f "$here/$1" ] || exec cat "$here/$1"`;
  writeFileSync(path, script, { mode: 0o755 });
  let takenCount = 0;
  const calls = (): string[] => readFileSync(join(directory, 'calls'), 'utf8').split('\n').slice(0, -1);
  return {
    path,
    calls,
    answer: (name: string, text: string) => writeFileSync(join(directory, name), text),
    /** Returns the `helm` invocations that were logged since the previous call of this method. */
    takeCalls(): string[] {
      const fresh = calls().slice(takenCount);
      takenCount += fresh.length;
      return fresh;
    },
  };
}

t.test(
  "commonFlags and deployFlags translate a HelmRelease's options into the flags of Helm 3 and Helm 4",
  async (t) => {
    const base = { ...chart, timeoutSeconds: 60 };
    const common = (spec: object) => commonFlags({ ...base, ...spec }).join(' ');
    t.equal(common({ wait: false }), '--namespace=shop --timeout=60s');
    t.equal(common({ wait: true, disableHooks: true }), '--namespace=shop --timeout=60s --wait --no-hooks');
    t.equal(common({ waitForJob: true }), '--namespace=shop --timeout=60s --wait');
    const all = { waitForJob: true, skipCRDs: true, createNamespace: true, replace: true, force: true };
    const cases: [spec: object, isInstall: boolean, isHelm3: boolean, string][] = [
      [{}, true, true, ''],
      [{ upgradeAtomic: true }, true, false, '--server-side=true --force-conflicts'],
      [{ atomic: true }, false, true, '--reset-values'],
      [{ ...all, atomic: true }, true, true, '--wait-for-jobs --skip-crds --create-namespace --replace --wait'],
      [{ ...all, upgradeAtomic: true }, false, true, '--wait-for-jobs --skip-crds --reset-values --wait --force'],
      [{ force: true, upgradeAtomic: true }, false, false, '--reset-values --wait --force-replace --server-side=false'],
    ];
    for (const [spec, isInstall, isHelm3, expected] of cases)
      t.equal(deployFlags({ ...base, ...spec }, { isInstall, isHelm3 }).join(' '), expected);
  },
);

t.test(
  "withHelm runs Helm in a private directory with the child's kubeconfig, and without the user's HELM_ environment variables",
  async (t) => {
    const { path, takeCalls } = createHelm();
    Object.assign(process.env, { HELM_NAMESPACE: 'other', NOT_HELM_SETTING: 'kept' });
    const home = await withHelm({ kubeconfig: () => ({ kind: 'Config' }), helm: path }, signal, async (helm) => {
      const env = Object.fromEntries(
        (await helm.run(['env'])).split('\n').map((line) => line.split('=') as [string, string]),
      );
      const { HOME = '', KUBECONFIG = '', HELM_REGISTRY_CONFIG = '' } = env;
      t.strictSame(
        [env['HELM_NAMESPACE'], env['NOT_HELM_SETTING'], env['HELM_CACHE_HOME'], env['HELM_CONFIG_HOME']],
        [undefined, 'kept', `${HOME}/.cache`, `${HOME}/.config`],
      );
      t.match(HOME, /\/flotilla-helm-\w+$/);
      t.strictSame([readFileSync(KUBECONFIG, 'utf8'), statSync(KUBECONFIG).mode & 0o777], ['{"kind":"Config"}', 0o600]);

      const registry = { ...chart, repo: 'oci://registry.example:5000/charts/', version: '1.2.3', plainHTTP: true };
      const inRegistry = ['oci://registry.example:5000/charts/nginx', '--version=1.2.3', '--plain-http=true'];
      t.strictSame([await helm.locate(registry, undefined), existsSync(HELM_REGISTRY_CONFIG)], [inRegistry, false]);
      t.strictSame(await helm.locate(registry, { username: 'me', password: 'pw' }), inRegistry);
      t.strictSame(JSON.parse(readFileSync(HELM_REGISTRY_CONFIG, 'utf8')), {
        auths: { 'registry.example:5000': { auth: 'bWU6cHc=' } },
      });
      for (const host of ['docker.io', 'registry-1.docker.io']) {
        await helm.locate({ ...chart, repo: `oci://${host}/me` }, { username: 'me', password: 'pw' });
        t.strictSame(JSON.parse(readFileSync(HELM_REGISTRY_CONFIG, 'utf8')), {
          auths: { 'https://index.docker.io/v1/': { auth: 'bWU6cHc=' } },
        });
      }
      return HOME;
    });
    t.strictSame([existsSync(home), takeCalls()], [false, ['env']]);
  },
);

t.test("withHelm reports Helm's error output, truncated and with the password redacted", async (t) => {
  const { path, answer } = createHelm();
  const kubeconfig = () => ({});
  await withHelm({ kubeconfig, helm: path }, signal, async (helm) => {
    await helm.locate({ ...chart, repo: 'oci://registry.example' }, { username: 'me', password: 'hunter2' });
    const cases = {
      [` Error: hunter2 or ${btoa('me:hunter2')} is wrong\n`]: 'Error: *** or *** is wrong',
      [`start${'x'.repeat(900)}`]: 'x'.repeat(900),
      '': 'killed',
    };
    for (const [stderr, problem] of Object.entries(cases)) {
      answer('pull.error', stderr);
      await t.rejects(helm.run(['pull', 'nginx']), { code: 'HELM_FAILED', message: `helm pull: ${problem}` });
    }
  });
  await t.rejects(
    withHelm({ kubeconfig, helm: '/no/helm' }, signal, (helm) => helm.run(['version'])),
    { code: 'HELM_FAILED', message: /^charts need helm on the agent's PATH: .*ENOENT/, cause: Error },
  );
});

const info = { status: 'deployed', first_deployed: 'then', last_deployed: 'now', description: 'Install complete' };

function start(t: Test, ...objects: readonly unknown[]) {
  const helm = createHelm();
  const deployer = startDeployer(t, helmReleases, helm.path);
  const { clock, child } = deployer;
  const output = (version: number, more = {}) => {
    const manifest = objects.map((object) => JSON.stringify(object)).join('\n---\n');
    return `Pulled: {the chart}\n${JSON.stringify({ version, ...(manifest && { manifest }), info: { ...info, ...more } })}\n`;
  };
  for (const [name, version] of Object.entries({ install: 1, status: 1, upgrade: 2 }))
    helm.answer(name, output(version));
  const record = (version: number, labels: object) => {
    const metadata = {
      namespace: 'shop',
      name: `sh.helm.release.v1.web.v${version}`,
      labels: { owner: 'helm', name: 'web', version: `${version}`, status: 'deployed', ...labels },
    };
    return child.resource(secrets).apply({ apiVersion: 'v1', kind: 'Secret', metadata });
  };
  let recordedCount = 0;
  /** Creates and deletes Helm's release records, as the real `helm` would have done for the logged invocations. */
  const recordCalls = async (): Promise<void> => {
    const fresh = helm.calls().slice(recordedCount);
    recordedCount += fresh.length;
    for (const call of fresh) {
      const [, label, revision] = /digest=(\w+-(\d+))/.exec(call) ?? [];
      if (label) await record(Number(revision), { [digestLabel]: label });
      if (!call.startsWith('uninstall')) continue;
      for (const { metadata } of (await child.resource(secrets).list()).items)
        await child.resource(secrets).delete(metadata);
    }
  };
  deployer.childServer.intercept = ({ verb }) => (verb === 'list' ? recordCalls() : undefined);
  return {
    ...deployer,
    helm,
    output,
    record,
    /**
     * Writes the HelmRelease and waits for the agent. Returns the reported status and the `helm` invocations, in which
     * the hash after `digest=` is replaced by `DIGEST`.
     */
    async deploy(spec: object = {}, name = 'web') {
      const { metadata } = await deployer.write({ ...chart, ...spec }, name);
      const status = await until(async () => {
        await clock.advance(100);
        const reported = await deployer.status(name);
        return reported?.observedGeneration === metadata.generation ? reported : undefined;
      });
      const calls = helm.takeCalls();
      const [, digest = ''] = /digest=([0-9a-f]{16})/.exec(calls.join()) ?? [];
      await recordCalls();
      return { status, digest, calls: calls.map((call) => call.replace(/[0-9a-f]{16}/, 'DIGEST')) };
    },
  };
}

t.test(
  "the agent installs a HelmRelease's chart once, upgrades it when the spec changes, and uninstalls it when it is withdrawn",
  async (t) => {
    const { deploy, helm, clock, restart, status: reported, output } = start(t);
    const tail = (revision: number) => `--labels=${digestLabel}=DIGEST-${revision} --values=- --output=json`;
    const installed = await deploy({ overrides: btoa('{"size":1}') });
    t.strictSame(installed.calls, [
      'version --short',
      `install web ${located} --namespace=shop --timeout=300s --create-namespace --server-side=true --force-conflicts ${tail(1)} < {"size":1}`,
    ]);
    t.strictSame(installed.status, {
      observedGeneration: 1,
      state: 'ready',
      version: 1,
      phase: 'deployed',
      firstDeployed: 'then',
      lastDeployed: 'now',
      description: 'Install complete',
      notes: '',
    });
    await clock.advance(40_000);

    helm.answer('status', output(1, { notes: 'x'.repeat(2000) }));
    await restart();
    await until(async () => clock.advance(100).then(async () => (await reported())?.notes === 'x'.repeat(1024)));
    t.strictSame(
      helm.takeCalls(),
      ['status web --namespace=shop --output=json'],
      'neither a poll nor a restart upgrades',
    );

    helm.answer('version', 'v3.13.0');
    const upgraded = await deploy();
    t.strictSame(
      [upgraded.status.version, upgraded.calls[1]],
      [2, `upgrade web ${located} --namespace=shop --timeout=300s --reset-values ${tail(2)}`],
    );
    t.strictSame((await deploy({ chartPullSecret: {} })).calls, [], 'the name of a pull secret is no change');
    const withdrawn = await deploy({ withdrawn: true });
    t.strictSame(
      [withdrawn.status.state, withdrawn.calls],
      ['ready', ['uninstall web --namespace=shop --timeout=300s']],
    );
  },
);

t.test(
  'the agent does not touch a Helm release that someone else has installed or is currently upgrading',
  async (t) => {
    const { deploy, record } = start(t);
    await record(1, {});
    const foreign = await deploy({ releaseName: 'web' }, 'other');
    t.strictSame(
      [foreign.status, foreign.calls],
      [
        {
          observedGeneration: 1,
          state: 'failed',
          phase: 'failed',
          reason: 'the Helm release shop/web exists, and was not installed from the parent',
        },
        [],
      ],
    );
    t.strictSame((await deploy({ releaseName: 'web', withdrawn: true }, 'other')).calls, []);
    await record(2, { status: 'superseded', [digestLabel]: 'abc-2' });
    for (const [i, labels] of [{}, { [digestLabel]: 'abc-2' }].entries()) {
      await record(10, { status: 'pending-upgrade', ...labels });
      t.equal(
        (await deploy({ version: `${i}` })).status.reason,
        'a Helm operation that the agent did not start is in progress on shop/web',
      );
    }
  },
);

t.test(
  'the agent deletes the pending release record of a killed helm process, and reverts a manual helm upgrade',
  async (t) => {
    const { deploy, record, get, helm, clock } = start(t);
    await record(7, { status: 'pending-install', [digestLabel]: 'abc-7' });
    const { calls, digest } = await deploy();
    t.match(calls[1], /^install web .*DIGEST-1 /);
    t.equal(await get(secrets, { namespace: 'shop', name: 'sh.helm.release.v1.web.v7' }), undefined);
    await record(2, { [digestLabel]: `${digest}-1` });
    await clock.advance(15_000);
    t.match(await until(() => helm.calls().find((call) => call.startsWith('upgrade'))), `${digest}-3`);
    t.test('the agent upgrades a Helm release whose last revision failed, even if the spec is unchanged', async (t) => {
      const other = start(t);
      await other.record(1, { status: 'failed', [digestLabel]: `${digest}-1` });
      t.match((await other.deploy()).calls[1], /^upgrade web /);
    });
  },
);

t.test(
  "the agent passes a chart's pull secret to Helm on standard input, and applies the chart's CRDs if replaceCRDs is set",
  async (t) => {
    const { deploy, parent, helm, get } = start(t);
    await parent.resource(secrets).create({
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { namespace: childNamespace, name: 'login' },
      stringData: { username: 'me', password: 'pw' },
    });
    const gadgetDefinition = JSON.stringify(widgetDefinition)
      .replaceAll('widget', 'gadget')
      .replaceAll('Widget', 'Gadget');
    helm.answer('a.json', JSON.stringify(widgetDefinition));
    helm.answer('b.json', gadgetDefinition);
    t.equal((await deploy({ replaceCRDs: true, skipCRDs: true })).calls.length, 2);
    const { calls } = await deploy({ replaceCRDs: true, chartPullSecret: { name: 'login' } });
    t.strictSame(
      calls.slice(1, 3).map((call) => call.replace(/ --untardir=.*/, '')),
      [
        'repo add source https://charts.example --username=me --password-stdin < pw',
        'pull source/nginx --version= --plain-http=false --untar',
      ],
    );
    t.equal(
      (await get(customResourceDefinitions, widgetDefinition.metadata))?.metadata.managedFields?.[0]?.manager,
      'helm',
    );
    t.ok(await get(customResourceDefinitions, { name: widgetDefinition.metadata.name.replace('widget', 'gadget') }));
  },
);

t.test(
  "the agent reverts changes to a Helm chart's deployed objects, but keeps a value that another client sets in a field that the chart leaves empty",
  async (t) => {
    const settings = {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'web', labels: null },
      data: { size: '1', caBundle: '', empty: '' },
    };
    const role = { apiVersion: clusterRoles.apiVersion, kind: 'ClusterRole', metadata: web };
    const elsewhere = { ...settings, metadata: { namespace: 'depot', name: 'web' } };
    const job = { apiVersion: 'batch/v1', kind: 'Job', metadata: web };
    const { deploy, get, child, clock, childServer } = start(
      t,
      null,
      { kind: 'Nameless', metadata: {} },
      { kind: 'Bare' },
      { kind: 'List', items: [settings, role] },
      elsewhere,
      job,
    );
    t.equal((await deploy()).status.state, 'ready');
    t.hasStrict((await get(configMaps))?.metadata, {
      labels: { 'app.kubernetes.io/managed-by': 'Helm' },
      annotations: { 'meta.helm.sh/release-name': 'web', 'meta.helm.sh/release-namespace': 'shop' },
      managedFields: [{ manager: 'helm' }],
    });
    t.ok((await get(clusterRoles, { name: 'web' })) && (await get(configMaps, elsewhere.metadata)));
    t.equal(await get(jobs), undefined, 'a Job that is gone is not run again');
    await merge(child, configMaps, web, { data: { size: '2', caBundle: 'PEM', empty: null } });
    const patched: unknown[] = [];
    childServer.intercept = ({ verb, ref }) => void (verb === 'patch' && patched.push(ref.resource));
    await clock.advance(31_000);
    t.strictSame([(await get(configMaps))?.data, patched], [{ size: '1', caBundle: 'PEM', empty: '' }, ['configmaps']]);
  },
);

t.test(
  "a HelmRelease reports the worst health among its chart's objects, and is polled every 2 s while it is waiting",
  async (t) => {
    const container = { name: 'main', image: 'v1', env: [{ name: 'TOKEN', value: '' }] };
    const { deploy, child, clock, status, get } = start(
      t,
      { apiVersion: 'example.org/v1', kind: 'Gadget', metadata: web },
      workload({ pod: { containers: [container] } }),
    );
    t.hasStrict((await deploy()).status, {
      state: 'waiting',
      phase: 'deployed',
      reason: 'Gadget shop/web: its kind is not served',
    });
    const filled = { ...container, env: [{ name: 'TOKEN', value: 'filled' }] };
    await merge(child, deployments, web, { spec: { template: { spec: { containers: [filled] } } } });
    const conditions = [{ type: 'Progressing', status: 'False', message: 'the deadline has passed' }];
    await merge(child, deployments, web, { status: { observedGeneration: 99, conditions } }, { subresource: 'status' });
    await clock.advance(2500);
    t.hasStrict(await status(), { state: 'failed', reason: 'Deployment shop/web: the deadline has passed' });
    t.strictSame((await get(deployments))?.spec.template.spec?.containers[0]?.env, filled.env);
  },
);

t.test('removeDeployedWork uninstalls the Helm releases that the agent installed, and no others', async (t) => {
  const { record, access, helm, deploy, child } = start(t);
  await deploy();
  t.equal((await child.resource(validatingAdmissionPolicyBindings).list()).items.length, 2);
  await record(4, { name: 'forged', [digestLabel]: 'abc-4' });
  await record(3, { name: 'foreign' });
  t.strictSame(
    [await removeDeployedWork({ ...access, signal }), helm.takeCalls()],
    [['Helm release shop/web'], ['uninstall web --namespace=shop']],
  );
  t.strictSame((await child.resource(validatingAdmissionPolicyBindings).list()).items, []);
});

t.test("a Job in a chart affects the HelmRelease's health as long as the Job exists", async (t) => {
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'main', image: 'v1' }] } } as const;
  const job = { apiVersion: 'batch/v1', kind: 'Job', metadata: web, spec: { template } } as const;
  const { deploy, child } = start(t, job);
  await child.resource(jobs).create(job);
  t.hasStrict((await deploy()).status, { state: 'waiting', reason: 'Job shop/web: 0 of 1 completions' });
});

t.test('the agent retries a failed HelmRelease with a backoff of several seconds', async (t) => {
  const { deploy, record, childServer, clock } = start(t);
  await record(1, {});
  await deploy();
  let attempts = 0;
  childServer.intercept = ({ verb }) => void (verb === 'list' && attempts++);
  await clock.advance(30_000);
  t.ok(attempts >= 2 && attempts <= 5, `${attempts} attempts in 30 s`);
});
