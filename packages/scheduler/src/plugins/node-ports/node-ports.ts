/** NodePorts: two pods can't have one port of one node. A port on `0.0.0.0` clashes with that port on every address. */
import type { Pod } from '@flotilla/api';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';

const rejection: Rejection = {
  reasons: ["node(s) didn't have free ports for the requested pod ports"],
  resolvable: true,
};
const everyAddress = '0.0.0.0';

interface HostPort {
  readonly address: string;
  readonly protocol: string;
  readonly port: number;
}

const hostPortsOf = oncePerSpec((spec): readonly HostPort[] => {
  // Sidecars run beside the containers; other init containers are over by then.
  const sidecars = (spec.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  return [...sidecars, ...spec.containers].flatMap((container) =>
    (container.ports ?? []).flatMap(({ hostPort = 0, hostIP = '', protocol = 'TCP' }) =>
      hostPort > 0 ? [{ address: hostIP === '' ? everyAddress : hostIP, protocol, port: hostPort }] : [],
    ),
  );
});

function clashes(a: HostPort, b: HostPort): boolean {
  if (a.port !== b.port || a.protocol !== b.protocol) return false;
  return a.address === b.address || a.address === everyAddress || b.address === everyAddress;
}

const sharesPort = (wanted: readonly HostPort[], pod: Pod): boolean =>
  hostPortsOf(pod).some((taken) => wanted.some((port) => clashes(port, taken)));

/** A port that `pod` wants and `other` has, as `8080/TCP`. */
export function takenPort(pod: Pod, other: Pod): string | undefined {
  const taken = hostPortsOf(pod).find((port) => sharesPort([port], other));
  return taken && `${taken.port}/${taken.protocol}`;
}

export const nodePorts: Plugin<readonly HostPort[]> = {
  name: 'NodePorts',
  events: {
    nodeAdded: () => true,
    podRemoved: (pod, event) => sharesPort(hostPortsOf(pod), event.pod),
  },
  signature: (pod) => JSON.stringify(hostPortsOf(pod)),
  preFilter(pod) {
    const state = hostPortsOf(pod);
    return state.length === 0 ? { outcome: 'skip' } : { outcome: 'filter', state };
  },
  filter(_pod, nodes, row, wanted) {
    for (const place of nodes.podsOn(row)) if (sharesPort(wanted, place.pod)) return rejection;
    return undefined;
  },
};
