/** The options of `flotilla nodes`: flags, environment, help and defaults in one table. */
import type { OptionTable } from '@flotilla/base';

export const defaults = {
  namePrefix: 'node-',
  leaseDurationSeconds: 40,
  cpu: '32',
  memory: '256Gi',
  pods: 110,
} as const;

export const simulatedNodesOptions = {
  simulate: { kind: 'integer', placeholder: 'N', help: 'how many nodes to simulate', min: 1, max: 50_000 },
  kubeconfig: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'the API server to work for and the credential to show it',
  },
  'name-prefix': {
    kind: 'string',
    placeholder: 'TEXT',
    // The command joins a cluster that may have real nodes, and those of `flotilla up` are called `node-N`.
    default: 'simulated-',
    help: 'the nodes are called by it and a number from 0',
  },
  zones: { kind: 'list', placeholder: 'NAME,…', help: 'the nodes are in these zones, in turn' },
  'node-lease-duration-seconds': {
    kind: 'integer',
    placeholder: 'SECONDS',
    default: defaults.leaseDurationSeconds,
    min: 4,
    help: 'each node renews its lease four times in this time',
  },
  cpu: { kind: 'string', placeholder: 'QUANTITY', default: defaults.cpu, help: 'CPU of each node' },
  memory: { kind: 'string', placeholder: 'QUANTITY', default: defaults.memory, help: 'memory of each node' },
  'max-pods': { kind: 'integer', placeholder: 'N', default: defaults.pods, min: 0, help: 'how many pods a node takes' },
} as const satisfies OptionTable;
