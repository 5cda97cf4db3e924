/**
 * Defines the options of `flotilla nodes` in one table, which provides the flags, environment variables, help texts and
 * defaults.
 */
import type { OptionTable } from '@flotilla/base';

export const defaults = {
  namePrefix: 'node-',
  leaseDurationSeconds: 40,
  cpu: '32',
  memory: '256Gi',
  pods: 110,
} as const;

export const simulatedNodesOptions = {
  simulate: { kind: 'integer', placeholder: 'N', help: 'Number of nodes to simulate', min: 1, max: 50_000 },
  kubeconfig: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Kubeconfig with the API server address and credentials',
  },
  'name-prefix': {
    kind: 'string',
    placeholder: 'TEXT',
    // The default prefix is not `node-`, because simulated nodes may share a cluster with real ones, which
    // `flotilla up` names `node-N`.
    default: 'simulated-',
    help: 'Prefix of the node names, which are numbered from 0',
  },
  adopt: {
    kind: 'boolean',
    default: false,
    help: 'Also simulate Nodes that are created with the annotation kwok.x-k8s.io/node=fake',
  },
  zones: { kind: 'list', placeholder: 'NAME,…', help: 'Zones to spread the nodes over, round-robin' },
  'nodes-per-rack': {
    kind: 'integer',
    placeholder: 'N',
    min: 1,
    help: 'Give each N nodes of a zone one value of the label rack',
  },
  devices: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Manifest with the ResourceSlices of which each node publishes a copy',
  },
  'node-lease-duration-seconds': {
    kind: 'integer',
    placeholder: 'SECONDS',
    default: defaults.leaseDurationSeconds,
    min: 4,
    help: 'Duration of the node Leases, which are renewed after a quarter of that time',
  },
  cpu: { kind: 'string', placeholder: 'QUANTITY', default: defaults.cpu, help: 'CPU of each node' },
  memory: { kind: 'string', placeholder: 'QUANTITY', default: defaults.memory, help: 'Memory of each node' },
  'max-pods': { kind: 'integer', placeholder: 'N', default: defaults.pods, min: 0, help: 'Maximum pods per node' },
} as const satisfies OptionTable;
