/** Has cert-manager obtain certificates from the ACME server Pebble, through the ingress controller. */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeCertificate } from '@flotilla/base/certificate';
import { until } from '@flotilla/base/test/support/until';
import { trySandbox } from '@flotilla/runtime';
import t from 'tap';
import { type Cluster, startCluster } from '../../support/cluster.ts';
import { apply, kubectlOutput, runScriptInPod, untilReady } from '../../support/objects.ts';
import { programPath, skipWithout } from '../../support/programs.ts';
import { missingTools } from '../../support/tools.ts';

const trial = await trySandbox();
const skip =
  skipWithout('cert-manager') ||
  (trial.works ? missingTools('kubectl', 'curl', 'nft') : `${trial.reason}; ${trial.remedy}`);

/** Builds the image `acme:1`, with cert-manager as its entry point, and with Pebble and its config. */
async function buildImage(cluster: Cluster): Promise<void> {
  const context = join(cluster.directory, 'acme');
  cpSync(programPath('cert-manager'), context, { recursive: true });
  const { certificate, key } = await makeCertificate({
    subject: { commonName: 'pebble' },
    purpose: { type: 'self-signed-server', hosts: ['pebble'] },
    notBefore: new Date('2020-01-01'),
    notAfter: new Date('2049-01-01'),
  });
  const pebble = { listenAddress: ':14000', httpPort: 80, certificate: '/tls.pem', privateKey: '/tls.pem' };
  writeFileSync(join(context, 'tls.pem'), `${certificate}\n${key}`);
  writeFileSync(join(context, 'pebble.json'), JSON.stringify({ pebble }));
  writeFileSync(join(context, 'Dockerfile'), 'FROM scratch\nCOPY . /\nENTRYPOINT ["/bin/cert-manager"]\n');
  const { code, stderr } = await cluster.flotilla('image', 'build', '-t', 'acme:1', context);
  if (code !== 0) throw new Error(stderr);
}

t.test('cert-manager obtains certificates for a blocked Ingress and for one that redirects', { skip }, async (t) => {
  const config = {
    name: 'acme',
    processes: 'one',
    ports: 'auto',
    runtime: 'sandbox',
    network: { hosts: { '*.example.com': 'ingress' } },
  };
  const cluster = await startCluster(t, { shipped: config.name, config });
  const kubectl = (line: string) => kubectlOutput(cluster, ...line.split(' '));
  await buildImage(cluster);
  await kubectl('create -f acme/crds');
  await kubectl('wait --for=condition=Established crd --all');
  await kubectl('create clusterrolebinding cert-manager --clusterrole=cluster-admin --serviceaccount=default:default');
  const withoutFaults = '--env=PEBBLE_VA_NOSLEEP=1 --env=PEBBLE_WFE_NONCEREJECT=0';
  await kubectl(
    `run pebble --image=acme:1 --port=14000 --expose ${withoutFaults} --command -- /bin/pebble -config /pebble.json`,
  );
  await kubectl('run cert-manager --image=acme:1 -- --solver-image=acme:1');
  await untilReady(cluster, 2, 'run');
  const acme = {
    server: 'https://pebble:14000/dir',
    skipTLSVerify: true,
    privateKeySecretRef: { name: 'account' },
    solvers: [{ http01: { ingress: { ingressClassName: 'flotilla' } } }],
  };
  await apply(cluster, {
    apiVersion: 'cert-manager.io/v1',
    kind: 'Issuer',
    metadata: { name: 'acme' },
    spec: { acme },
  });
  await kubectl('patch service pebble -p {"spec":{"ports":[{"port":14000,"appProtocol":"https"}]}}');

  // The first gets a solver Ingress with an nginx allow list. The second gets the challenge as a rule of its own.
  const cases = [
    ['blocked', ['nginx.ingress.kubernetes.io/auth-type=basic'], '503 503'],
    ['redirecting', ['flotilla.dev/https-redirect=true', 'acme.cert-manager.io/http01-edit-in-place=true'], '308 200'],
  ] as const;
  for (const [name, annotations] of cases) {
    const flags = ['cert-manager.io/issuer=acme', ...annotations].map((one) => `--annotation=${one}`).join(' ');
    await kubectl(`create ingress ${name} --rule=${name}.example.com/*=pebble:14000,tls=${name} ${flags}`);
  }
  for (const [name, , statuses] of cases) {
    const hasSecret = async () => (await cluster.kubectl('get', 'secret', name)).code === 0;
    await until(`${name} has a certificate`, hasSecret, { pauseMs: 1000 }).catch(async (cause: unknown) => {
      throw new Error(await kubectl('logs cert-manager --tail=40'), { cause });
    });
    const place = `${name}.example.com/dir`;
    const script = `until curl -skv https://${place} 2>&1 | grep -q 'issuer:.*Pebble'; do sleep 0.2; done
      for scheme in http https; do curl -sk -o /dev/null -w '%{http_code} ' $scheme://${place}; done`;
    t.equal((await runScriptInPod(cluster, name, script)).trim(), statuses, name);
  }
});
