/** Tests that the kubelet supports the configuration file and the health port that kubeadm 1.34 relies on. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { readKubeletConfig } from '../../dist/daemon/config-file.js';
import { serveHealthz } from '../../dist/daemon/healthz.js';

t.test(
  "readKubeletConfig converts kubeadm's KubeletConfiguration to flags, and lists its unsupported fields",
  async (t) => {
    const directory = t.testdir();
    const file = join(directory, 'config.yaml');
    writeFileSync(
      file,
      `
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: false }, webhook: { cacheTTL: 0s, enabled: true }, x509: { clientCAFile: ca.crt } }
cgroupDriver: systemd
clusterDNS: [10.96.0.10]
evictionHard: { memory.available: 1Gi, nodefs.available: 5% }
imageMinimumGCAge: 0s
kubeReserved: { cpu: 100m }
logging: { flushFrequency: 0, options: { json: { infoBufferSize: '0' } } }
memorySwap: {}
`,
    );
    const { flags, unsupported } = readKubeletConfig(file);
    t.same(flags.slice(3), [
      '--node-log-dir=/var/log',
      '--device-plugin-dir=/var/lib/kubelet/device-plugins',
      '--anonymous-auth=false',
      `--client-ca-file=${directory}/ca.crt`,
      '--cluster-dns=10.96.0.10',
      '--eviction-hard=memory.available<1Gi,nodefs.available<5%',
      '--kube-reserved=cpu=100m',
    ]);
    t.same(unsupported, ['cgroupDriver']);
    writeFileSync(file, 'kind: Pod');
    t.throws(() => readKubeletConfig(file), { code: 'CONFIG_INVALID' });
  },
);

t.test(
  "the kubelet's health port serves only /healthz, and reports an error if the port is already in use",
  async (t) => {
    const other = createServer().listen(0, '127.0.0.1');
    await once(other, 'listening');
    const { port } = other.address() as AddressInfo;
    await t.rejects(serveHealthz('127.0.0.1', port), { code: 'INVALID_OPTIONS', message: /--healthz-port/u });
    other.close();
    t.teardown(await serveHealthz('127.0.0.1', port));
    t.equal(await (await fetch(`http://127.0.0.1:${port}/healthz`)).text(), 'ok');
    for (const path of ['/debug/pprof/', '/configz', '/pods', '/metrics'])
      t.equal((await fetch(`http://127.0.0.1:${port}${path}`)).status, 404, `it does not serve ${path}`);
  },
);
