/**
 * Runs a typical day's kubectl commands against a cluster. It uses the kubectl from `make tools`, and in the full-size
 * suite also the kubectl releases installed on this machine, from 1.27 on. Each kubectl works in its own namespace.
 */
import { copyFileSync, mkdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import {
  type Cluster,
  type Output,
  exampleManifest,
  runCommand,
  longTimeouts,
  smallCluster,
  startCluster,
} from '../../support/cluster.ts';
import { kubectlBinaries, missingTools } from '../../support/tools.ts';
import { kubernetesProgram, skipWithout } from '../../support/programs.ts';

/** A shell command, run in a directory that contains `web.yaml`, and a pattern that its output must match. */
type Step = readonly [line: string, printed: RegExp];

const steps: readonly Step[] = [
  // Inspect the cluster, its kinds and the user's permissions.
  ['kubectl version', /Server Version: .*v1\.37/],
  ['kubectl cluster-info', /control plane.* is running at/],
  ['kubectl get nodes', /node-1 +Ready/],
  ['kubectl describe node node-1', /Kubelet Version: +v1\.37/],
  ['kubectl api-resources', /deployments +deploy +apps\/v1 +true +Deployment/],
  ['kubectl api-versions', /^autoscaling\/v2$/m],
  ['kubectl explain deployment.spec.replicas', /KIND: +Deployment/],
  ['kubectl explain cronjob --recursive', /concurrencyPolicy/],
  ['kubectl auth can-i delete pods', /^yes$/m],

  // Create, scale, update and roll back a Deployment.
  ['kubectl diff -f web.yaml || test $? = 1', /^\+kind: Deployment/m],
  ['kubectl apply -f web.yaml', /^deployment.apps\/web created\nservice\/web created\n$/],
  ['kubectl apply -f web.yaml', /^deployment.apps\/web unchanged\nservice\/web unchanged\n$/],
  ['kubectl rollout status deploy/web', /successfully rolled out/],
  ['kubectl wait deploy/web --for=condition=Available', /condition met/],
  ['kubectl get pods -o wide', / 1\/1 +Running /],
  ['kubectl logs deploy/web', /listening on 8642/],
  ['kubectl describe pods -l app=web', /Status: +Running/],
  ['kubectl events --for deploy/web', /Scaled up replica set/],
  ['kubectl scale deploy/web --replicas=1', /scaled/],
  ["kubectl wait deploy/web --for=jsonpath='{.status.replicas}'=1", /condition met/],
  ['kubectl set env deploy/web COLOUR=green', /env updated/],
  ['kubectl rollout status deploy/web', /successfully rolled out/],
  ['kubectl rollout history deploy/web --revision=2', /COLOUR:\s+green/],
  ['kubectl rollout undo deploy/web', /rolled back/],
  ['kubectl rollout pause deploy/web', /paused/],
  ['kubectl rollout resume deploy/web', /resumed/],
  ['kubectl describe deploy/web', /Replicas: +1 desired/],

  // Change objects in every way that kubectl offers.
  ['kubectl label deploy/web tier=front', /labeled/],
  ['kubectl annotate deploy/web note=first', /annotate/],
  [`kubectl patch deploy/web -p '{"spec": {"minReadySeconds": 1}}'`, /patched/],
  [`kubectl patch deploy/web --type=merge -p '{"spec": {"minReadySeconds": null}}'`, /patched/],
  [`kubectl patch deploy/web --type=json -p '[{"op": "remove", "path": "/metadata/labels/tier"}]'`, /patched/],
  ["KUBE_EDITOR='sed -i s/first/second/' kubectl edit deploy/web", /edited/],
  ["kubectl get deploy/web -o jsonpath='{.metadata.annotations.note}'", /^second$/],
  ['kubectl get service/web -o yaml | kubectl replace -f -', /service\/web replaced/],
  ['kubectl apply --server-side --force-conflicts -f web.yaml', /deployment.apps\/web serverside-applied/],
  [
    "sed 's/replicas: 3/replicas: 4/' web.yaml | kubectl apply --server-side --field-manager=other -f - 2>&1 || test $? = 1",
    /conflicts? with "kubectl"[^]*\.spec\.replicas/,
  ],
  [
    "sed 's/replicas: 3/replica: 3/' web.yaml | kubectl apply -f - 2>&1 || test $? = 1",
    /unknown field "spec\.replica"/,
  ],

  // Create objects of many kinds.
  ['kubectl expose deploy/web --name=again --port=8081 --target-port=http', /exposed/],
  ['kubectl autoscale deploy/web --min=1 --max=3', /autoscaled/],
  ['kubectl create configmap made --from-file=web.yaml', /created/],
  ['kubectl create secret generic made --from-literal=key=value', /created/],
  ['kubectl create serviceaccount made', /created/],
  ['kubectl create role made --verb=get --resource=pods', /created/],
  ['kubectl create rolebinding made --role=made --serviceaccount=default:made', /created/],
  ['kubectl create quota made --hard=pods=100', /created/],
  ['kubectl create poddisruptionbudget made --selector=app=web --min-available=1', /created/],
  ["kubectl create cronjob made --image=none --schedule='0 0 1 1 *' -- node --version", /created/],
  ['kubectl create ingress made --rule=example.com/=web:8080', /created/],
  ['kubectl create service externalname made --external-name=example.com', /created/],
  ['kubectl get configmap,secret,sa,role,rolebinding,quota,pdb,cj,ing,svc -o name', /^cronjob.batch\/made$/m],
  ['kubectl describe ingress made', /example\.com[^]*web:8080/],
  ['kubectl run once --image=none --restart=Never --command -- node --version', /created/],
  ["kubectl wait pod/once --for=jsonpath='{.status.phase}'=Succeeded", /condition met/],
  ['kubectl get pods --field-selector=status.phase=Succeeded -o custom-columns=:.metadata.name', /^\s*once\s*$/],

  // Delete everything.
  ['kubectl delete -f web.yaml', /deployment.apps "web" deleted/],
  ['kubectl delete all,pdb,ing --all', /pod "once" deleted/],
  ['kubectl get all -o name', /^$/],
];

async function walk(
  t: Test,
  { cluster, name, binary }: { cluster: Cluster; name: string; binary: string },
): Promise<void> {
  const directory = join(cluster.directory, name);
  mkdirSync(directory);
  copyFileSync(exampleManifest, join(directory, 'web.yaml'));
  const kubeconfig = join(directory, 'kubeconfig');
  copyFileSync(cluster.kubeconfig, kubeconfig);
  const env = { ...process.env, HOME: directory, KUBECONFIG: kubeconfig, KUBECTL: binary };
  const type = (line: string): Promise<Output> =>
    runCommand('sh', ['-c', `kubectl() { "$KUBECTL" "$@"; }\n${line}`], { env, cwd: directory });

  const own = [`kubectl create namespace ${name}`, `kubectl config set-context --current --namespace=${name}`];
  for (const line of own) t.match(await type(line), { code: 0 }, line);
  for (const [line, printed] of steps) t.match(await type(line), { code: 0, stdout: printed }, line);
}

t.test('everyday kubectl commands work against a cluster', { skip: missingTools('kubectl'), jobs: 2 }, async (t) => {
  const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts });
  const options = { skip: skipWithout('kubernetes'), buffered: true };
  await Promise.all([
    t.test('everyday commands work with the kubectl from conda-forge', options, (t) =>
      walk(t, { cluster, name: 'conda-forge', binary: kubernetesProgram('kubectl') }),
    ),
    t.test(
      'everyday commands work with each kubectl release installed on this machine',
      { ...fullSizeOnly, buffered: true },
      async (t) => {
        for (const binary of kubectlBinaries()) {
          const name = basename(binary).replaceAll('.', '-');
          await t.test(name, (t) => walk(t, { cluster, name, binary }));
        }
      },
    ),
  ]);
});
