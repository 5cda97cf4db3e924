/**
 * Runs examples/webhooks against upstream kube-apiserver, from its printed manifests. There is no kubelet, so the
 * replicas are processes with the ServiceAccount's token, and the test writes the Service's endpoints.
 */
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { runCommand } from '../../support/cluster.ts';
import { controlPlaneMissing, startControlPlane } from '../../support/control-plane/control-plane.ts';
import { kubernetesProgram } from '../../support/programs.ts';
import { repository } from './installed-package.ts';

t.test(
  'on upstream kube-apiserver, two replicas of the example operator serve its webhooks and renew their certificate',
  { skip: controlPlaneMissing() },
  async (t) => {
    const project = mkdtempSync(join(tmpdir(), 'flotilla-operator-'));
    t.teardown(() => rmSync(project, { recursive: true }));
    const save = (name: string, content: unknown): string => {
      writeFileSync(join(project, name), typeof content === 'string' ? content : JSON.stringify(content));
      return join(project, name);
    };
    cpSync(join(repository, 'examples/webhooks'), project, { recursive: true });
    mkdirSync(join(project, 'node_modules'));
    symlinkSync(repository, join(project, 'node_modules/flotilla'));
    symlinkSync(join(repository, 'node_modules/@types'), join(project, 'node_modules/@types'));
    save('package.json', { type: 'module' });
    const apiserver = [
      '--enable-aggregator-routing=true',
      '--enable-admission-plugins=OwnerReferencesPermissionEnforcement',
    ];
    const [{ hosts, host, kubeconfig, tls }] = await Promise.all([
      startControlPlane(t, { store: 'real', apiserver: 'real', flags: { apiserver } }),
      runCommand(join(repository, 'node_modules/.bin/tsc'), ['-p', project, '--noCheck']),
    ]);
    const tryKubectl = (...args: readonly string[]) =>
      runCommand(kubernetesProgram('kubectl'), ['--kubeconfig', kubeconfig, '--cache-dir', project, ...args]);
    const kubectl = async (...args: readonly string[]): Promise<string> => {
      const { code, stdout, stderr } = await tryKubectl(...args);
      if (code !== 0) throw new Error(stderr);
      return stdout;
    };

    const printed = await runCommand(process.execPath, [join(project, 'main.js'), 'manifests']);
    const manifests = save('sites.yaml', printed.stdout);
    await kubectl('apply', '-f', manifests);
    const token = await kubectl('create', 'token', 'sites', '-n', 'sites-system');
    const access = { server: `https://${host.address}:6443`, authority: tls.ca, credential: { token: token.trim() } };
    const KUBECONFIG = save('account', buildKubeconfig({ ...access, clusterName: 'real', user: 'sites' }));
    const program = save(
      'short-lived.js',
      `import { runController } from 'flotilla/client';
       import { operator } from './operator.js';
       await runController({ ...operator, webhooks: { certificateLifetimeMs: 18_000 } });`,
    );
    const machines = [await hosts.add('one'), await hosts.add('two')];
    const env = { KUBECONFIG, KUBERNETES_SERVICE_HOST: host.address };
    const replicas = machines.map((machine) => machine.start([process.execPath, program], { env }));
    for (const { address } of machines)
      await until(async () => (await host.run(['curl', '--fail', `http://${address}:8080/readyz`])).code === 0);

    const metadata = { namespace: 'sites-system', name: 'sites', labels: { 'kubernetes.io/service-name': 'sites' } };
    const ports = [{ name: 'webhooks', port: 9443 }];
    const endpoints = machines.map(({ address }) => ({ addresses: [address], conditions: { ready: true } }));
    const slice = { apiVersion: 'discovery.k8s.io/v1', kind: 'EndpointSlice', addressType: 'IPv4', endpoints, ports };
    await kubectl('apply', '-f', save('slice.json', { ...slice, metadata }));

    const site = {
      apiVersion: 'example.com/v1alpha1',
      kind: 'Site',
      metadata: { name: 'blog' },
      spec: { domain: 'a' },
    };
    await until(async () => (await tryKubectl('apply', '-f', save('site.json', site))).code === 0);
    await kubectl('wait', 'site/blog', '--for=condition=Ready', '--timeout=60s');
    const specIn = async (version: string): Promise<unknown> =>
      JSON.parse(await kubectl('get', `sites.${version}.example.com`, 'blog', '-o', 'jsonpath={.spec}'));
    t.same(await specIn('v1'), { host: 'a', title: 'a' });
    t.same(await specIn('v1alpha1'), { domain: 'a', title: 'a' });

    await kubectl('apply', '-f', manifests);
    const changed = save('changed.json', { ...site, spec: { domain: 'b' } });
    const hasRenewed = (): boolean => replicas.every((one) => one.output().split('"serving webhooks"').length > 2);
    const answers = new Set<string>();
    await until('both replicas serve a new certificate', async () => {
      const isLast = hasRenewed();
      const { stderr } = await tryKubectl('apply', '-f', changed);
      answers.add(/denied the request: .*/.exec(stderr)?.[0] ?? stderr);
      return isLast;
    });
    t.same([...answers], ['denied the request: spec.host is immutable']);
    const logs = replicas.map((one) => one.output()).join('');
    t.notMatch(logs, /forbidden|"level":"error"/);
    t.same(await Promise.all(replicas.map((one) => one.stop())), [0, 0]);
  },
);
