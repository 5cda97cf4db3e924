/**
 * The NodePorts plugin prevents two pods on a node from using the same host port. A port on `0.0.0.0` conflicts with
 * the same port on any address.
 */
import { clashingHostPort, hostPortsOf } from '@flotilla/api';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';

const rejection: Rejection = {
  reasons: ["node(s) didn't have free ports for the requested pod ports"],
  resolvable: true,
};

const signature = oncePerSpec((spec) =>
  JSON.stringify([...hostPortsOf(spec)].map(([port, addresses]) => [port, [...addresses]])),
);

export const nodePorts: Plugin = {
  name: 'NodePorts',
  events: {
    nodeAdded: () => true,
    podRemoved: (pod, event) => clashingHostPort(pod.spec, event.pod.spec) !== undefined,
  },
  signature,
  preFilter: ({ spec }) =>
    hostPortsOf(spec).size === 0 ? { outcome: 'skip' } : { outcome: 'filter', state: undefined },
  filter({ spec }, nodes, row) {
    for (const place of nodes.podsOn(row)) if (clashingHostPort(spec, place.pod.spec) !== undefined) return rejection;
    return undefined;
  },
};
