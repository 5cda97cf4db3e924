/**
 * End-to-end tests of one server that has an `/etc/flotilla/config.yaml` and a directory of manifests. The last test
 * fills the disk. Each test starts from the state that the previous one left.
 */
import { generateKeyPairSync, sign } from 'node:crypto';
import { leases, nodes, pods, quantityUnits } from '@flotilla/api';
import t from 'tap';
import type { Host } from '../../support/hosts/host.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { missingTools } from '../../support/tools.ts';
import { testGreedyPod } from './full-disk.ts';
import { adminClient, eventually, startMachine, stateDirectory, tracesOn } from './machines.ts';

const issuer = 'https://127.0.0.1:8443';
const config = `
apiServerFlags:
  - --oidc-issuer-url=${issuer}
  - --oidc-client-id=flotilla
  - --oidc-ca-file=issuer.crt
  - --oidc-signing-algs=ES256
  - --audit-policy-file=policy.yaml
  - --audit-log-path=/var/lib/audit/{name}.log
nodes: { monitorGraceSeconds: 41, podEvictionSeconds: 42, notReadyEvictionSeconds: 43 }
kubelet:
  maxPods: 44
  kubeReserved: { memory: 100Mi }
  systemReserved: { memory: 20Mi }
  evictionHard: { memory.available: 3Mi }`;
const policy = `{ apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{ level: Metadata, users: ["${issuer}#ann", "${issuer}#bob"] },
  { level: Metadata, userGroups: ["system:nodes"], verbs: [watch] }] }`;
const manifest = `
apiVersion: v1
kind: Pod
metadata: { name: from-folder }
spec: { terminationGracePeriodSeconds: 1, containers: [{ name: c, image: none, command: [sleep, '7654321'] }] }`;

const writeFile = (host: Host, name: string, content: string) =>
  host.sh('mkdir -p /etc/flotilla/manifests; echo "$2" >"/etc/flotilla/$1"', name, content);

/**
 * Runs an OpenID Connect provider on the host.
 * @returns a function that issues an ID token for a user
 */
async function startIssuer(host: Host): Promise<(user: string) => string> {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  await host.sh(`cd /etc/flotilla; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=issuer \
    -addext subjectAltName=IP:127.0.0.1 -keyout issuer.key -out issuer.crt`);
  const document = JSON.stringify({ issuer, jwks_uri: `${issuer}/keys`, keys: [publicKey.export({ format: 'jwk' })] });
  const script = `const [key, cert] = ['key', 'crt'].map((ending) => fs.readFileSync('/etc/flotilla/issuer.' + ending));
    https.createServer({ key, cert }, (_, response) => response.end(process.argv[1])).listen(8443, () => console.log('ready'))`;
  await host.start([process.execPath, '-e', script, document]).printed(/ready/);
  return (sub) => {
    const parts = [
      { alg: 'ES256' },
      { iss: issuer, aud: 'flotilla', sub, exp: Math.floor(Date.now() / 1_000) + 3_600 },
    ];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    return `${signed}.${sign('sha256', Buffer.from(signed), { key: privateKey, dsaEncoding: 'ieee-p1363' }).toString('base64url')}`;
  };
}

void t.test(
  'a server applies the settings in /etc/flotilla/config.yaml',
  { skip: hostsMissing() || missingTools('openssl', 'kubectl') },
  async (t) => {
    const hosts = await openHosts(t);
    const host = await hosts.add('a');

    await t.test('flotilla init rejects an invalid config file, and leaves the machine unchanged', async (t) => {
      await writeFile(host, 'config.yaml', 'kubelet:\n  maxPods: many');
      t.match(await host.flotilla('init', '--foreground'), {
        code: 1,
        stderr: '/etc/flotilla/config.yaml:2: kubelet.maxPods must be a whole number from 1 to 250, not "many"',
      });
      t.equal(await tracesOn(host), '');
    });

    const issueToken = await startIssuer(host);
    await writeFile(host, 'config.yaml', config);
    await writeFile(host, 'policy.yaml', policy);
    await writeFile(host, 'manifests/pod.yaml', manifest);
    await host.sh('rm -f /etc/resolv.conf; printf "nameserver 192.0.2.53\\nsearch .\\n" >/etc/resolv.conf');
    const machine = startMachine(host, 'init');
    await machine.ready();
    const api = await adminClient(hosts, machine);
    const pod = { namespace: 'default', name: 'from-folder' };
    const logIn = async (user: string): Promise<string> => {
      const kubectl = 'kubectl -s https://127.0.0.1:6443 --certificate-authority "$1/pki/ca.crt" --token "$2"';
      const answer = await host.sh(`${kubectl} auth whoami`, stateDirectory, issueToken(user));
      await eventually(`${user} is in the audit log`, async () =>
        (await host.sh('cat /var/lib/audit/a.log')).includes(`#${user}"`),
      );
      return answer;
    };

    await t.test('a user authenticates with an OIDC token, and the request appears in the audit log', async (t) => {
      t.match(await logIn('ann'), `${issuer}#ann`);
    });

    await t.test("the DNS server and the proxy act as users of their own, who lack the kubelet's rights", async (t) => {
      for (const user of ['system:kube-dns', 'system:kube-proxy']) {
        await eventually(`${user} is in the audit log`, async () =>
          (await host.sh('cat /var/lib/audit/a.log')).includes(`"impersonatedUser":{"username":"${user}"`),
        );
        const ask = 'kubectl --kubeconfig "$1/kubeconfigs/node" --as "$2" auth can-i $3 || true';
        for (const action of ['get secrets', 'delete pods', 'patch nodes/a'])
          t.match(await host.sh(ask, stateDirectory, user, action), /^no/, `${user} can't ${action}`);
      }
    });

    await t.test(
      'a pod from the manifests directory runs, and the pod and the Node reflect the settings in config.yaml',
      async (t) => {
        await eventually('the pod runs', async () => (await api.resource(pods).get(pod)).status?.phase === 'Running');
        const { tolerations = [] } = (await api.resource(pods).get(pod)).spec;
        t.strictSame(Object.fromEntries(tolerations.map(({ key, tolerationSeconds }) => [key, tolerationSeconds])), {
          'node.kubernetes.io/unreachable': 42,
          'node.kubernetes.io/not-ready': 43,
        });
        const { capacity = {}, allocatable = {} } = (await api.resource(nodes).get({ name: 'a' })).status ?? {};
        t.equal(capacity['pods'], '44');
        t.equal(quantityUnits(capacity['memory'] ?? '') - quantityUnits(allocatable['memory'] ?? ''), 123 * 2 ** 20);
        t.equal(
          (await api.resource(leases).get({ namespace: 'kube-node-lease', name: 'a' })).spec?.leaseDurationSeconds,
          41,
        );
      },
    );

    await t.test(
      "a container and its exec commands get the pod's oom_score_adj, and the pod's resolv.conf omits the host's \".\" search domain",
      async (t) => {
        const exec =
          'kubectl --kubeconfig "$1/kubeconfig" exec from-folder -- cat /proc/1/oom_score_adj /proc/self/oom_score_adj /etc/resolv.conf';
        t.match(await host.sh(exec, stateDirectory), /^1000\n1000\nsearch .* cluster.local\n/);
      },
    );

    await t.test(
      'after an invalid config edit, the machine starts with its previous settings and reports the problem',
      async (t) => {
        t.equal(await machine.daemon.stop(), 0);
        await writeFile(host, 'policy.yaml', 'rules: 1');
        const resumed = host.start(['flotilla', 'resume']);
        await resumed.printed(/the agent is ready/);
        t.match(
          resumed.output(),
          /config.yaml:2: apiServerFlags can't be used: .*policy.yaml[^]*starts with its previous settings/,
        );
        t.match(await logIn('bob'), `${issuer}#bob`);
        await eventually('the Node has the problem', async () => {
          const { annotations = {} } = (await api.resource(nodes).get({ name: 'a' })).metadata;
          return 'flotilla.dev/config-problem' in annotations;
        });
        t.match((await host.flotilla('status')).stdout, /a has rejected its config/);
      },
    );

    await t.test('the store accepts writes while a pod keeps the disk full, and the pod is evicted', async (t) => {
      await api.resource(pods).delete(pod);
      await testGreedyPod(t, host, api);
    });
  },
);
