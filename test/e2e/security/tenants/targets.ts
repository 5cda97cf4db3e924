/**
 * Tests of server-side request forgery. A tenant tries to make the ingress controller, the API server and the kubelets
 * connect to a pod behind a deny-all NetworkPolicy, or to the machines' own ports.
 */
import { rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { createServer } from 'node:https';
import { events, pods } from '@flotilla/api';
import { makeCertificate } from '@flotilla/base/certificate';
import { busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';
import { serveImage } from '@flotilla/oci/test/support/memory-registry';
import type { Test } from 'tap';
import { busyboxImage } from '../../../support/hosts/containers.ts';
import { internetAddress } from '../../../support/hosts/network.ts';
import { kubernetesProgram } from '../../../support/programs.ts';
import { type Machine, eventually, stateDirectory } from '../../machines/machines.ts';
import type { Tenant, TenantCluster } from './cluster.ts';

interface Bench extends TenantCluster {
  readonly tenant: Tenant;
  readonly victim: Tenant;
  /** Returns the IP address of the victim tenant's pod on the given machine. */
  victimOn(machine: Machine): string;
  /** Waits for an Event about one of the tenant's objects, and returns its message. */
  told(name: string, reason: string): Promise<string | undefined>;
}

/** The tenant's pod `short` exits when this file is created in it. */
const stopFile = '/tmp/stop';

export async function testTargets(t: Test, cluster: TenantCluster): Promise<void> {
  await t.test(
    "a tenant cannot make Ingresses, proxies, probes, hooks or image pulls connect to other tenants' pods or to the machines",
    async (t) => {
      const { server, worker, api } = cluster;
      const [tenant, victim] = await Promise.all([cluster.addTenant('targets'), cluster.addTenant('targets-victim')]);
      // Pin Pod Security to v1.33, because that version still admits probes that set `host`.
      await tenant.admin('label', 'namespace', tenant.name, 'pod-security.kubernetes.io/enforce-version=v1.33');
      const spec = { podSelector: {}, policyTypes: ['Ingress', 'Egress'] };
      const command = [
        'sh',
        '-c',
        `echo short >/tmp/index.html; httpd -p 8080 -h /tmp; until [ -e ${stopFile} ]; do sleep 0.2; done`,
      ];
      const [onServer, onWorker] = await Promise.all([
        victim.startPod('private', { on: server }),
        victim.startPod('private-too', { on: worker }),
        tenant.startPod('short', { on: server, container: { command }, spec: { restartPolicy: 'Never' } }),
        victim.kubectl.apply({
          apiVersion: 'networking.k8s.io/v1',
          kind: 'NetworkPolicy',
          metadata: { name: 'deny' },
          spec,
        }),
      ]);
      const find = async (name: string, reason: string) => {
        const { items } = await api.resource(events).list({ namespace: tenant.name });
        return items.find((one) => one.involvedObject.name === name && one.reason === reason)?.message;
      };
      const bench: Bench = {
        ...cluster,
        tenant,
        victim,
        victimOn: (machine) => (machine === server ? onServer : onWorker).status?.podIP ?? '',
        async told(name, reason) {
          await eventually(`${name} has the Event ${reason}`, async () => (await find(name, reason)) !== undefined);
          return find(name, reason);
        },
      };
      await testIngress(t, bench);
      await testServiceProxy(t, bench);
      await testKubelets(t, bench);
      await testFinishedPod(t, bench);
      await tenant.admin('delete', 'namespace', '--wait=false', tenant.name, victim.name);
    },
  );
}

const service = (name: string, spec: object) => ({ apiVersion: 'v1', kind: 'Service', metadata: { name }, spec });

function ingress(name: string, host: string, port = 8080): object {
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: port } } } }];
  const spec = { rules: [{ host, http: { paths } }] };
  return { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata: { name }, spec };
}

async function testIngress(t: Test, { hosts, server, worker, tenant, victim, victimOn, told }: Bench): Promise<void> {
  const ask = (host: string) => hosts.outside.sh('curl -sS -m 10 -H "Host: $1" "$2"', host, server.host.address);
  const pointingAt = (name: string, externalName: string, port?: number) => [
    service(name, { type: 'ExternalName', externalName }),
    ingress(name, `${name}.test`, port),
  ];
  const selecting = (app: string) => service(app, { selector: { app }, ports: [{ port: 8080 }] });
  // Give the machine a second address on a link without a carrier. This address appears neither in the Node object nor
  // in the list of network interfaces, but must still be refused.
  const hidden = '198.18.7.1';
  await server.host.sh(`ip link add targets0 up type veth peer targets1; ip address add ${hidden}/24 dev targets0`);
  await tenant.kubectl.apply(
    selecting('short'),
    ingress('short', 'short.test'),
    ...pointingAt('pod', victimOn(server)),
    ...pointingAt('server', server.host.address, 10250),
    ...pointingAt('worker', worker.host.address, 10250),
    ...pointingAt('hidden', hidden, 6443),
  );
  await eventually("the tenant's own pod answers", async () => (await ask('short.test')) === 'short');
  await victim.kubectl.apply(selecting('private'), ingress('private', 'private.test'));
  await eventually("the victim's Ingress answers", async () => (await ask('private.test')) === 'private');

  for (const name of ['pod', 'server', 'worker', 'hidden']) {
    t.equal(await ask(`${name}.test`), 'the Service did not respond', `an ExternalName for ${name}`);
    t.match(await told(name, 'BackendRefused'), 'is an address of');
  }
  await server.host.sh('ip link delete targets0');

  await tenant.kubectl.apply(ingress('short', 'private.test'));
  t.match(await told('short', 'HostConflict'), `belongs to namespace ${victim.name}`);
  t.equal(await ask('private.test'), 'private', 'editing an older Ingress takes no host');
  await tenant.admin('delete', 'ingress', '--all');
  await victim.admin('delete', 'ingress', '--all');
}

async function testServiceProxy(t: Test, { server, tenant, victimOn }: Bench): Promise<void> {
  const slice = {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { name: 'written', labels: { 'kubernetes.io/service-name': 'written' } },
    addressType: 'IPv4',
    ports: [{ port: 8080 }],
    endpoints: [{ addresses: [victimOn(server)], targetRef: { kind: 'Pod', name: 'short' } }],
  };
  await t.rejects(tenant.kubectl.apply(slice), /forbidden/, 'a tenant cannot write endpoints');
  await tenant.admin.apply(slice, service('written', { ports: [{ port: 8080 }] }));
  const path = `/api/v1/namespaces/${tenant.name}/services/written/proxy/`;
  await t.rejects(
    tenant.kubectl('get', '--raw', path),
    /not a running pod of this namespace/,
    'nor use one that leads away',
  );
}

/**
 * Starts an HTTPS image registry outside the cluster, with a certificate that the worker trusts, and returns its
 * `host:port`. Requests for its repository `redirect` are redirected to `target`.
 */
async function startRegistry(t: Test, { hosts, worker }: Bench, target: string): Promise<string> {
  const { certificate: cert, key } = await makeCertificate({
    subject: { commonName: 'registry' },
    purpose: { type: 'self-signed-server', hosts: [internetAddress] },
    notBefore: new Date(0),
    notAfter: new Date(Date.now() + 86_400_000),
  });
  const trusted = worker.host.path('/etc/ssl/certs/targets.pem');
  writeFileSync(trusted, cert);
  const plain = await serveImage(t, [{ tar: await packTar(busyboxEntries()) }]);
  const front = createServer({ cert, key }, ({ url = '' }, response) => {
    if (url.startsWith('/v2/redirect/')) return void response.writeHead(307, { location: target }).end();
    get(`http://${plain}${url}`, (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 502)));
  });
  const listener = await hosts.sockets.listen({ host: internetAddress, port: 5443 });
  listener.on('connection', (socket) => front.emit('connection', socket));
  t.teardown(() => {
    listener.close();
    rmSync(trusted);
  });
  return `${internetAddress}:5443`;
}

async function testKubelets(t: Test, bench: Bench): Promise<void> {
  const { server, worker, tenant, victimOn, told } = bench;
  const registry = await startRegistry(t, bench, `http://${victimOn(worker)}:8080/`);
  const pod = (name: string, { host }: Machine, container: object) => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name },
    spec: {
      nodeName: host.name,
      terminationGracePeriodSeconds: 0,
      containers: [{ name: 'main', image: busyboxImage, ...container }],
    },
  });
  const startupProbe = {
    httpGet: { host: victimOn(server), port: 8080 },
    periodSeconds: 1,
    timeoutSeconds: 60,
    failureThreshold: 600,
  };
  const lifecycle = { postStart: { httpGet: { host: worker.host.address, port: 10250, scheme: 'HTTPS' } } };
  const readinessProbe = { tcpSocket: { host: internetAddress, port: 5443 } };
  const honest = { image: `${registry}/app:1`, command: ['/bin/busybox', 'sleep', '1000'], readinessProbe };
  await Promise.all([
    tenant.kubectl.apply(
      pod('probe', server, { startupProbe }),
      pod('hook', worker, { lifecycle }),
      pod('pull-pod', server, { image: `${victimOn(server)}:8080/app` }),
      pod('pull-node', worker, { image: `${server.host.address}:6443/app` }),
      pod('pull-redirect', worker, { image: `${registry}/redirect` }),
    ),
    // As a control, this pod pulls from a registry outside the cluster and probes a host outside the cluster. Both must
    // be allowed.
    tenant.startPod('honest', { on: worker, container: honest }),
  ]);
  const [ofPods, ofNode] = ["is an address of the cluster's pods", 'is an address of a node'];
  t.match(await told('probe', 'Unhealthy'), ofPods);
  t.match(await told('hook', 'FailedPostStartHook'), ofNode);
  for (const [name, refusal] of Object.entries({ 'pull-pod': ofPods, 'pull-node': ofNode, 'pull-redirect': ofPods })) {
    let message: string | undefined;
    await eventually(`the pull of ${name} has failed`, async () => {
      const { status } = await bench.api.resource(pods).get({ namespace: tenant.name, name });
      message = status?.containerStatuses?.[0]?.state?.waiting?.message;
      return message !== undefined;
    });
    t.match(message, refusal, name);
  }
}

async function testFinishedPod(t: Test, { server: { host }, tenant, api }: Bench): Promise<void> {
  const { name: namespace, kubectl } = tenant;
  const proxyPaths = ['pods', 'services'].map((kind) => `/api/v1/namespaces/${namespace}/${kind}/short:8080/proxy/`);
  const secret = host.start([
    'sh',
    '-c',
    'mkdir /run/targets; cd /run/targets; echo secret >index.html; exec busybox httpd -f -p 127.0.0.1:9099',
  ]);
  const asTenant = [`--kubeconfig=${stateDirectory}/kubeconfig`, `--namespace=${namespace}`, `--as=${namespace}`];
  const forward = host.start([
    kubernetesProgram('kubectl'),
    ...asTenant,
    'port-forward',
    'short',
    '18080:8080',
    '19099:9099',
  ]);
  await forward.printed(/:19099/);
  const fetch = async (port: number) => (await host.run(['curl', '-s', '-m', '10', `127.0.0.1:${port}`])).stdout.trim();
  await eventually("the machine's own program answers", async () => (await fetch(9099)) === 'secret');
  t.equal(await fetch(18_080), 'short');
  for (const path of proxyPaths) t.equal(await kubectl('get', '--raw', path), 'short');

  // Ignore a failure of this exec. Its command makes the pod exit, which may cut the connection.
  await Promise.allSettled([kubectl('exec', 'short', '--', 'touch', stopFile)]);
  await eventually('the sandbox of the pod has stopped', async () => {
    const { status } = await api.resource(pods).get({ namespace, name: 'short' });
    return (
      status?.conditions?.some((one) => one.type === 'PodReadyToStartContainers' && one.status === 'False') === true
    );
  });
  t.equal(await fetch(19_099), '', "a port-forward that outlasts its pod does not reach the machine's loopback");
  await t.rejects(
    kubectl('get', '--raw', proxyPaths[0] ?? ''),
    /address not allowed/,
    'nor does the proxy dial its last address',
  );
  await Promise.all([forward.stop(), secret.stop()]);
  await host.sh('rm -r /run/targets');
}
