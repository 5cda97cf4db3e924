/**
 * Tests the maintenance features that a local cluster shares with a multi-machine cluster: certificate renewal while it
 * runs, and `flotilla node remove`.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { eventually } from '../machines/machines.ts';
import { missingTools } from '../../support/tools.ts';

const config = `
name: upkeep
processes: one
ports: auto
runtime: sandbox
store: { members: [{ name: store-1 }] }
apiServers: [{ name: apiserver-1 }]
schedulers: 1
controllers: 1
kubelets: [{ name: node-1 }, { name: node-2 }]
network: { podRange: 127.20.0.0/16, serviceRange: 127.21.0.0/16 }
`;

void t.test(
  'a local cluster supports removing nodes, and renews its certificates while it runs',
  { skip: hostsMissing() || missingTools('cc') },
  async (t) => {
    const host = await (await openHosts(t)).add('laptop', { movableClock: true });
    writeFileSync(host.path('/var/lib/root/upkeep.yaml'), config);
    const sh = (script: string): Promise<string> =>
      host.sh(
        `cd; state=$(echo ~/.local/state/flotilla/projects/*/upkeep); export KUBECONFIG=$state/kubeconfig; ${script}`,
      );
    // This uses `flotilla` instead of kubectl, because Go programs do not see the test's shifted clock.
    const runPod = async (name: string): Promise<void> => {
      const containers = [{ name, image: 'none', command: ['sh', '-c', 'date +%N; exec sleep 100000'] }];
      const pod = JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec: { containers } });
      await sh(`echo '${pod}' | flotilla apply -f -`);
      await eventually(`${name} runs`, async () => (await sh(`flotilla logs ${name}`)) !== '');
    };
    // Retry, because `flotilla status` shows a store member as down if it takes more than 3 s to respond.
    const untilStatusShowsLeader = (): Promise<void> =>
      until('status shows the leader', async () => /\nMEMBER.*\n\S+ +leader/.test(await sh('flotilla status || true')));
    const mounts = await sh('cat /proc/self/mountinfo');
    await sh('flotilla up --config upkeep.yaml --detach');
    t.equal(await sh('cat /proc/self/mountinfo'), mounts, "root's cluster leaves the machine's shared mounts alone");

    const asRemovedNode = (): Promise<string> =>
      sh(`curl -sk --cert removed.pem "$(grep -o 'https://[^"]*' $KUBECONFIG)/api/v1/nodes/node-2"`);

    await t.test(
      '`flotilla node remove` permanently removes a node from a local cluster, and revokes its credentials',
      async (t) => {
        await sh('cd $state/pki; cat kubelet-node-2.crt kubelet-node-2.key >~/removed.pem');
        t.match(await sh('flotilla node remove node-2'), /node node-2 is removed/);
        t.match(await asRemovedNode(), /Unauthorized/);
        t.match(await sh('flotilla status || true'), /^cluster(?![^]*node-2)/);
        await sh('flotilla down; flotilla up --config upkeep.yaml --detach');
        t.equal(await sh('flotilla get nodes | cut -d " " -f 1'), 'NAME\nnode-1');
      },
    );

    await t.test(
      "a local cluster accepts a new node with the name of a removed node, and still rejects the old node's key",
      async (t) => {
        await sh('flotilla node add node-2');
        t.match(await sh('flotilla get nodes'), /\nnode-2 +Ready/);
        t.match(await asRemovedNode(), /Unauthorized/, 'the old key is refused after the name is used again');
        await sh('flotilla node remove node-2');
      },
    );

    await t.test(
      'a local cluster renews its certificates after the clock jumps eleven years ahead, without restarting any pod',
      async (t) => {
        await runPod('old');
        const log = await sh('flotilla logs old');
        const file = host.path(await sh('echo $state/nodes/node-1/pki/kubelet-server-current.pem'));
        const servingCertificate = (): string => (existsSync(file) ? readFileSync(file, 'utf8') : '');
        await until('the kubelet has requested its serving certificate', () => servingCertificate() !== '');
        const before = servingCertificate();
        await sh('cp $KUBECONFIG copied');
        host.shiftClock(11 * 366 * 86_400);
        await until('the kubelet has a new serving certificate', () => servingCertificate() !== before);
        await eventually('logs are served again', async () => (await sh('flotilla logs old')) === log);
        await runPod('new');
        await t.resolves(untilStatusShowsLeader());
        t.match(await sh('flotilla get nodes --kubeconfig copied'), /node-1/);
      },
    );

    await t.test(
      'a local cluster keeps working after the clock is set back to a time before the cluster was created',
      fullSizeOnly,
      async (t) => {
        host.shiftClock(-20 * 366 * 86_400);
        const token = 'cat $(find -L $state/nodes/node-1/pods -name token | head -1)';
        const asPod = `curl -skf -H "Authorization: Bearer $(${token})" "$(grep -o 'https://[^"]*' copied)/api"`;
        await eventually(
          'logs are served again',
          async () => (await sh('flotilla logs old --kubeconfig copied')) !== '',
        );
        await eventually("a pod's token is valid again", async () => (await sh(asPod)) !== '');
        await runPod('earlier');
        await t.resolves(untilStatusShowsLeader());
      },
    );
  },
);
