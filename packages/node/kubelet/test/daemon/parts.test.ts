/**
 * Tests which certificates and which container runtime a kubelet's flags select. No test here connects to an API
 * server.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { silentLogger } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { Metrics } from '@flotilla/base/metrics';
import { createDirectory, describeFailure, onLinux } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { openNodeClient } from '../../dist/daemon/client.js';
import { openRuntime, recordRuntimeChoice, reopenRuntime } from '../../dist/daemon/runtime.js';
import { chooseRuntime, createKubeletDaemon } from '../../dist/daemon/daemon.js';
import { daemonOptions, selfSignedCertificate } from '@flotilla/base/daemon';

const kubelet = createKubeletDaemon({} as never);
const parseFlags = (line: string) => daemonOptions(kubelet, { argv: line.split(' ').filter(Boolean) }, {});
const facts = { nodeName: 'n', metrics: new Metrics(), logger: silentLogger, statePaths: [] };
const kubeconfig = JSON.stringify({
  apiVersion: 'v1',
  kind: 'Config',
  'current-context': 'c',
  contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
  clusters: [{ name: 'c', cluster: { server: 'http://127.0.0.1:1' } }],
  users: [{ name: 'u', user: { token: 't' } }],
});

/** Opens the client of a node that has a saved serving certificate, which was not issued by the cluster's CA. */
async function openClient(t: Test, line: string, nodeIp = '10.0.0.5') {
  const pair = await makeCertificate({
    subject: { commonName: 'system:node:n', organization: 'system:nodes' },
    purpose: { type: 'self-signed-server', hosts: ['n', '10.0.0.5'] },
    notBefore: new Date('2020-01-01'),
    notAfter: new Date('2049-01-01'),
  });
  const root = createDirectory(t, { kubeconfig, 'pki/kubelet-server-current.pem': `${pair.certificate}\n${pair.key}` });
  const flags = parseFlags(`--kubeconfig=${root}/kubeconfig --root-dir=${root} ${line}`);
  const node = await openNodeClient(flags, { ...facts, authorities: (await selfSignedCertificate()).certificate });
  node.client.close();
  return { ...node.certificatesFor(nodeIp.split(',')), root, pair };
}

void t.test(
  'a kubelet requests client and serving certificates only if its bootstrap or rotation flags enable that',
  async (t) => {
    for (const [line, clientFile, servingFile] of [
      ['', undefined, undefined],
      ['--rotate-certificates', './pki/kubelet-client-current.pem', undefined],
      ['--bootstrap-kubeconfig=/unused --cert-dir=/c', '/c/kubelet-client-current.pem', undefined],
      ['--rotate-server-certificates --cert-dir=/c', undefined, '/c/kubelet-server-current.pem'],
    ] as const) {
      const { ownCertificates, keptServing, root } = await openClient(t, line);
      const files = [ownCertificates.client, ownCertificates.serving].map((one) =>
        one?.certificate.file.replace(root, '.'),
      );
      t.strictSame([...files, keptServing], [clientFile, servingFile, undefined], `flags: ${line}`);
    }
  },
);

void t.test(
  'a kubelet reuses a saved serving certificate from an unknown issuer, unless --tls-cert-file is set',
  async (t) => {
    const { keptServing, pair, ownCertificates } = await openClient(t, '--rotate-server-certificates');
    t.match(keptServing, { cert: pair.certificate.trim(), key: pair.key.trim() });
    t.ok(ownCertificates.serving?.kept);
    t.equal((await openClient(t, '--rotate-server-certificates --tls-cert-file=/given')).keptServing, undefined);
  },
);

void t.test(
  "a kubelet does not reuse a saved serving certificate that lacks one of the node's addresses",
  async (t) => {
    const { keptServing, ownCertificates } = await openClient(t, '--rotate-server-certificates', '10.0.0.5,fd00::5');
    t.strictSame([keptServing, ownCertificates.serving?.certificate.hosts], [undefined, ['n', '10.0.0.5', 'fd00::5']]);
  },
);

const choose = (line: string) =>
  chooseRuntime(parseFlags(line), { ...facts, network: { usesMachine: false, cni: undefined }, allocated: undefined });

void t.test(
  "recordRuntimeChoice saves only the kubelet options that are needed to find the container runtime's running pods again",
  onLinux,
  async (t) => {
    const root = createDirectory(t);
    recordRuntimeChoice(
      choose(
        `--root-dir=${root} --runtime=sandbox --node-ip=10.0.0.5 --cluster-id=c --container-runtime-endpoint=unix:///s --sandbox-namespaces=${process.pid}`,
      ),
    );
    t.strictSame(JSON.parse(readFileSync(join(root, 'runtime-options.json'), 'utf8')), {
      name: 'sandbox',
      endpoint: 'unix:///s',
      rootDirectory: root,
      clusterId: 'c',
      nodeName: 'n',
      nodeAddress: '10.0.0.5',
      podCidr: '10.244.0.0/24',
      network: { usesMachine: false },
      endsWhenKilled: false,
      leavesService: true,
      namespacesPid: process.pid,
      privatePaths: [root],
      statePaths: [],
    });
    t.equal(
      await describeFailure(reopenRuntime(root, silentLogger)),
      `NAMESPACES_FOREIGN: this process is not in the network namespace of node n (cluster namespaces of process ${process.pid})`,
    );
  },
);

void t.test(
  'openRuntime connects to containerd at the socket given by --container-runtime-endpoint',
  onLinux,
  async (t) => {
    const root = createDirectory(t);
    const choice = choose(
      `--root-dir=${root} --runtime=containerd --container-runtime-endpoint=unix://${root}/none.sock`,
    );
    t.match(await describeFailure(openRuntime(choice)), `${root}/none.sock`);
  },
);
