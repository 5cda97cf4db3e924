/**
 * Tests that kubectl can use the API server's OpenAPI documents to validate manifests, compute patches and run
 * `kubectl explain`. Old kubectl releases use OpenAPI v2.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { parseJson, startCluster } from '../support/cluster.ts';
import { type Kubectl, createKubectl, hasKubectl, kubectlBinaries } from '../support/kubectl.ts';

const skip = !hasKubectl && 'no kubectl';

const cluster = await startCluster();
t.teardown(() => cluster.stop());

const manifest = (env: string, ports: string): string => `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: none
          env: [${env}]
          ports: [${ports}]
`;
const before = manifest('{name: KEPT, value: "1"}, {name: GONE, value: "1"}', '{name: http, containerPort: 80}');
const after = manifest('{name: KEPT, value: "2"}', '{name: http, containerPort: 80}, {name: more, containerPort: 81}');

async function checkKubectl(t: Test, binary: string): Promise<void> {
  const kubectl = await createKubectl(cluster.server.address, cluster.authority.ca, cluster.admin, binary);
  t.teardown(() => kubectl.remove());
  await appliesChanges(t, kubectl);
  await explains(t, kubectl);
}

const [usual = 'kubectl', ...otherReleases] = hasKubectl ? kubectlBinaries() : [];
void t.test(usual, { skip }, (t) => checkKubectl(t, usual));
void t.test(
  "each additional kubectl version installed for the tests can apply, diff and explain using the API server's OpenAPI documents",
  { skip: fullSizeOnly.skip || skip },
  async (t) => {
    for (const binary of otherReleases) await t.test(binary, (t) => checkKubectl(t, binary));
  },
);

async function appliesChanges(t: Test, kubectl: Kubectl): Promise<void> {
  const apply = (text: string) => kubectl.run(['apply', '-f', '-'], text);
  t.match(await apply(before), { code: 0, stdout: 'deployment.apps/web created\n' });
  t.match(await kubectl.run(['set', 'env', 'deploy/web', 'FOREIGN=1']), { code: 0 });
  t.equal((await kubectl.run(['diff', '-f', '-'], before)).code, 0, 'what others have added is no difference');
  const difference = await kubectl.run(['diff', '-f', '-'], after);
  t.equal(difference.code, 1, difference.stderr);
  t.match(difference.stdout, /-        - name: GONE/);
  t.match(await apply(after), { code: 0, stdout: 'deployment.apps/web configured\n' });
  const { stdout } = await kubectl.run(['get', 'deploy', 'web', '-o', 'json']);
  t.match(parseJson(stdout).spec.template.spec.containers, [
    {
      env: [
        { name: 'KEPT', value: '2' },
        { name: 'FOREIGN', value: '1' },
      ],
      ports: [
        { name: 'http', containerPort: 80, protocol: 'TCP' },
        { name: 'more', containerPort: 81, protocol: 'TCP' },
      ],
    },
  ]);
  const misspelt = await apply(after.replace('containerPort: 81', 'containerPort: 81, protocl: UDP'));
  t.not(misspelt.code, 0);
  t.match(misspelt.stderr, 'unknown field "spec.template.spec.containers[0].ports[1].protocl"');
  t.match(await kubectl.run(['delete', 'deploy', 'web']), { code: 0 });
}

async function explains(t: Test, kubectl: Kubectl): Promise<void> {
  for (const output of ['plaintext', 'plaintext-openapiv2']) {
    const explain = async (what: string): Promise<string> => {
      const { code, stdout, stderr } = await kubectl.run(['explain', what, `--output=${output}`]);
      t.equal(code, 0, `${what} ${output} ${stderr}`);
      return stdout;
    };
    t.match(await explain('deployment.spec.replicas'), /FIELD: +replicas <integer>/);
    t.match(await explain('pod.spec.containers'), /livenessProbe\t<(Probe|Object)>/);
    t.match(await explain('service.spec.ports.targetPort'), /<(IntOrString|string)>/);
  }
}
