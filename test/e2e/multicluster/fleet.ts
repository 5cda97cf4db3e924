/**
 * Starts a parent cluster (`flotilla init`) and three child clusters on test hosts. Each child is behind a firewall
 * that rejects all inbound connections. The child `shop` runs `flotilla init`, `laptop` runs `flotilla up`, and `real`
 * is upstream Kubernetes. Unless the tests run at full size, the parent has two servers instead of three, and `real`
 * consists only of etcd and kube-apiserver.
 */
import { json } from 'node:stream/consumers';
import { type ApiClient, loadKubeconfig } from '@flotilla/api-client';
import { openRestConnection } from '@flotilla/api-client/rest';
import { sized } from '@flotilla/base/test/support/test-run';
import { socketPath } from '@flotilla/multicluster';
import { type ControlPlane, adminKubeconfig, startControlPlane } from '../../support/control-plane/control-plane.ts';
import { kubeadmConfig } from '../../support/control-plane/kubeadm-files.ts';
import { joinWorker } from '../../support/control-plane/worker.ts';
import type { Host } from '../../support/hosts/host.ts';
import type { Hosts } from '../../support/hosts/hosts.ts';
import { kubernetesProgram } from '../../support/programs.ts';
import { type Machine, adminClient, createToken, startMachine, stateDirectory } from '../machines/machines.ts';
import type { Teardown } from '../../support/cluster.ts';

export const childNames = ['shop', 'laptop', 'real'] as const;
export type ChildName = (typeof childNames)[number];

const { realNodeCount, serverCount } = sized({
  small: { realNodeCount: 0, serverCount: 2 },
  full: { realNodeCount: 1, serverCount: 3 },
});

/** The child clusters that have a node and can therefore run pods. */
export const withPods = childNames.filter((name) => name !== 'real' || realNodeCount > 0);

export interface Site {
  readonly host: Host;
  /** Runs a script on the host, as the administrator of its cluster. */
  sh(script: string, ...args: readonly string[]): Promise<string>;
}

export interface Server extends Site {
  readonly machine: Machine;
  readonly api: ApiClient;
  /**
   * Sends a GET request to a child cluster's API through this parent server, and returns the JSON body. Rejects unless
   * the status is 200.
   */
  visit(child: ChildName, path: string): Promise<unknown>;
}

export interface Fleet {
  readonly hosts: Hosts;
  readonly servers: readonly [Server, ...Server[]];
  readonly children: Readonly<Record<ChildName, Site>>;
}

const machineKubeconfig = `${stateDirectory}/kubeconfig`;

function siteOf(host: Host, kubeconfig: string): Site {
  return {
    host,
    sh: (script, ...args) => host.sh(`mkdir -p "$HOME"; cd; export KUBECONFIG=${kubeconfig}\n${script}`, ...args),
  };
}

/**
 * Starts the parent cluster and its three children. The children join while the parent has only one server, so they
 * must discover the servers that are added later.
 */
export async function startFleet(t: Teardown): Promise<Fleet> {
  const plane = await startControlPlane(t, { store: 'real', apiserver: 'real' });
  const { hosts } = plane;
  const realNode = realNodeCount > 0 ? await addRealNode(plane) : plane.host;
  const first = await startServer(t, hosts, 'parent-1', ['init']);
  const joinCommand = await first.sh('flotilla clusters invite');

  const shop = siteOf(await hosts.add('shop', { segment: 1 }), machineKubeconfig);
  const laptop = siteOf(
    await hosts.add('laptop', { segment: 1 }),
    '$(echo $HOME/.local/state/flotilla/projects/*/single/kubeconfig)',
  );
  await Promise.all([startMachine(shop.host, 'init').ready(), laptop.sh('flotilla up --detach')]);
  const children = { shop, laptop, real: siteOf(plane.host, adminKubeconfig) };
  const firewall = `table inet firewall { chain input { type filter hook input priority -10;
    iifname eth0 ip saddr != ${realNode.address} ct state new reject; }; }`;
  for (const [name, site] of Object.entries(children)) {
    await site.sh(
      `nft "$1"; ${joinCommand} --name ${name} --label region=${name === 'shop' ? 'north' : 'south'}`,
      firewall,
    );
    if (name !== 'real') await site.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  }
  plane.host.start(['flotilla', 'clusters', 'agent', '--kubeconfig', adminKubeconfig]);

  const others = ['parent-2', 'parent-3']
    .slice(0, serverCount - 1)
    .map(async (name) => startServer(t, hosts, name, ['join', await createToken(first.machine, 'server')]));
  return { hosts, children, servers: [first, ...(await Promise.all(others))] };
}

async function startServer(t: Teardown, hosts: Hosts, name: string, args: readonly string[]): Promise<Server> {
  const host = await hosts.add(name);
  const machine = startMachine(host, ...args);
  await machine.ready();
  const server = `https://127.0.0.1:${await hosts.forward({ host: host.address, port: 6443 })}`;
  const connection = openRestConnection({
    ...(await loadKubeconfig(host.path(machineKubeconfig))),
    server,
    userAgent: 'test',
  });
  t.teardown(() => connection.close());
  return {
    ...siteOf(host, machineKubeconfig),
    machine,
    api: await adminClient(hosts, machine),
    async visit(child, path) {
      const response = await connection.send({ method: 'GET', path: `${socketPath(child)}/proxy/direct${path}` });
      const body = await json(response);
      if (response.statusCode !== 200) throw new Error(JSON.stringify(body));
      return body;
    },
  };
}

async function addRealNode({ hosts, host, api, start }: ControlPlane): Promise<Host> {
  const joinCommand = await siteOf(host, adminKubeconfig).sh(
    `for phase in "upload-config all" bootstrap-token; do "$1" init phase $phase --config "$2" --kubeconfig $KUBECONFIG >&2; done
    kubectl create clusterrolebinding kubelets --clusterrole system:kubelet-api-admin --user kube-apiserver-kubelet-client >&2
    "$1" token create --print-join-command`,
    kubernetesProgram('kubeadm'),
    kubeadmConfig,
  );
  await Promise.all([start('controllers', 'real'), start('scheduler', 'real')]);
  return (await joinWorker({ hosts, api, joinCommand, name: 'real-node', kubelet: 'real' })).host;
}
