/**
 * Tests everyday use of an ordinary user's named local cluster: its flags, nodes and kubeconfig context, with commands
 * run from a subdirectory of the project and from other directories.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Node } from '@flotilla/api';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import t from 'tap';
import { flotillaCommand, runCommand } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { give, unprivilegedUser } from '../../support/unprivileged.ts';

const configWith = (node: string): string =>
  `{ processes: one, dns: 0, electionTtlSeconds: 120, nodes: { monitorGraceSeconds: 300 }, kubelets: [${node}] }`;

await t.test(
  'a named local cluster can be started, extended, restarted and destroyed from its project',
  { skip: whereAllowed.skip || missingTools('kubectl', 'curl') },
  async (t) => {
    const home = mkdtempSync(join(tmpdir(), 'flotilla-daily-'));
    const user = unprivilegedUser(flotillaCommand);
    give(home, user);
    const env = { ...process.env, HOME: home, KUBECONFIG: '', XDG_STATE_HOME: '' };
    let directory = '';
    const sh = async (script: string): Promise<string> => {
      const argv = [
        '-ec',
        `command=$1; flotilla() { "$0" "$command" "$@"; }; ${script}`,
        process.execPath,
        flotillaCommand,
      ];
      const { code, stdout, stderr } = await runCommand('sh', argv, { ...user, cwd: join(home, directory), env });
      if (code !== 0) throw new Error(stderr);
      return stdout.trim();
    };
    const untilPrints = (script: string, pattern: RegExp): Promise<void> =>
      until(`${script} prints ${pattern}`, async () => pattern.test(await sh(`${script} || true`)));
    const node = async (name: string) => JSON.parse(await sh(`kubectl get node ${name} -o json`)) as Node;
    const run = (pod: string, nodeName: string, command: string): Promise<void> =>
      untilPrints(
        `kubectl run ${pod} --image=none --overrides='${JSON.stringify({ spec: { nodeName, terminationGracePeriodSeconds: 1 } })}' --command -- ${command}`,
        /created/,
      );
    t.teardown(async () => {
      await sh('flotilla down || true');
      rmSync(home, { recursive: true, force: true });
    });

    const first = configWith("{ labels: { node-role.kubernetes.io/db: '', disk: hdd }, taints: ['db:NoSchedule'] }");
    await sh(`mkdir -p shop/src; cd shop; echo "${first}" >c.yaml; flotilla up --name demo --config c.yaml --detach`);
    directory = 'shop/src';
    t.match(await sh('flotilla kubeconfig --merge'), /^Context flotilla-shop-demo-\w+ is the current one/);
    t.has(await node('node-1'), {
      metadata: { labels: { 'node-role.kubernetes.io/db': '' } },
      spec: { taints: [{ key: 'db' }] },
    });

    await t.test(
      'flotilla node add adds a node to a running cluster, and its pods reach the pods on other nodes',
      async (t) => {
        await run('web', 'node-1', `node -e "http.createServer((_, r) => r.end('hello')).listen(8000)"`);
        await sh('kubectl expose pod web --port 8000; kubectl wait pod/web --for condition=Ready --timeout 120s');
        await t.rejects(sh('flotilla node add node-1'), /there is a node node-1 already/);
        t.equal(await sh('flotilla node add --label disk=ssd --taint gpu=a:NoSchedule'), 'node node-2 is Ready');
        t.has(await node('node-2'), {
          metadata: { labels: { disk: 'ssd' } },
          spec: { taints: [{ key: 'gpu', value: 'a' }] },
        });
        await run(
          'client',
          'node-2',
          `sh -c 'until curl -sm 2 $WEB_SERVICE_HOST:8000; do sleep 1; done; echo; exec sleep 999'`,
        );
        await untilPrints('kubectl logs client', /hello/);
        t.match(await sh('kubectl get pod web'), /Running +0 /);
        await t.rejects(sh('cd; flotilla down demo'), /add:\n +--state-dir shop\/\.flotilla --cluster demo\n/);
        t.match(
          await sh('cd /; flotilla list'),
          /\ndemo +up +2 +no +flotilla-shop-demo-\w+ +\S+\/shop +\S+\/projects\/\w+$/,
        );
      },
    );

    await t.test(
      '`flotilla up` restarts a cluster after its project directory is renamed, but refuses to change the number of store members',
      async (t) => {
        await sh('kubectl label node node-1 own=yes; flotilla node stop node-2');
        await sh(`cd; mv shop store; echo "${configWith('{ labels: { disk: ssd } }')}" >store/c.yaml`);
        directory = 'store/src';
        t.match(await sh('flotilla down; flotilla list'), /demo +down,orphaned/);
        await t.rejects(sh('flotilla up --members 3 --nodes 1 --detach'), /start it with --members 1/);
        t.match(await sh('flotilla up --detach'), /stopped until `node start`: node-2[^]*Cluster demo is up after/);
        const { metadata, spec } = await node('node-1');
        t.has(metadata.labels, { own: 'yes', disk: 'ssd' });
        t.notMatch(JSON.stringify([metadata.labels, spec?.taints]), /db"/);
        t.equal(await sh('cd; KUBECONFIG=.kube/config flotilla node start node-2'), 'node node-2 is Ready');
      },
    );

    await t.test(
      "`flotilla destroy` removes the cluster from `flotilla list` and from the user's kubeconfig",
      async (t) => {
        t.match(await sh('flotilla destroy --name demo --yes; flotilla list'), /No clusters/);
        t.notMatch(await sh('cat ~/.kube/config'), 'flotilla');
      },
    );

    await t.test(
      'a three-node cluster moves the pods off a stopped node, and can be restarted with one node',
      fullSizeOnly,
      async (t) => {
        await sh('flotilla up --name big --nodes 3 --members 3 --detach; flotilla kubeconfig --merge');
        await sh('flotilla example | kubectl apply -f -; kubectl rollout status deploy/web; flotilla node stop node-2');
        await untilPrints('kubectl get pods -o wide | grep -c "Running.*node-[13]"', /^3$/);
        t.match(await sh('kubectl get node node-2; flotilla down'), /NotReady/);
        await t.rejects(sh('flotilla up --members 1 --detach'), /start it with --members 3/);
        await sh('flotilla up --nodes 1 --detach');
        t.match(
          await sh('flotilla endpoints'),
          /STORE_ENDPOINTS=[^,\n]+,[^,\n]+,[^,\n]+\n/,
          'it still has three members',
        );
        await untilPrints('kubectl get nodes -o name', /^node\/node-1$/);
        await untilPrints('kubectl get pods -o wide | grep -c "Running.*node-1"', /^3$/);
      },
    );
  },
);
