/** Defines the command-line flags of `flotilla dns`. */
import type { OptionTable } from '@flotilla/base';

export const dnsOptions = {
  kubeconfig: { kind: 'string', help: 'Path to the kubeconfig file', placeholder: 'FILE' },
  address: { kind: 'string', default: '127.0.0.1', placeholder: 'IP', help: 'Address to listen on' },
  port: {
    kind: 'integer',
    default: 53,
    min: 0,
    max: 65_535,
    help: 'UDP and TCP port to listen on; 0 picks a free port',
  },
  'cluster-domain': {
    kind: 'string',
    default: 'cluster.local',
    placeholder: 'DOMAIN',
    help: 'Cluster domain',
  },
  'resolv-conf': {
    kind: 'string',
    default: '/etc/resolv.conf',
    placeholder: 'FILE',
    help: 'Path to the resolv.conf that lists the upstream name servers',
  },
  'hosts-file': {
    kind: 'string',
    default: '/etc/hosts',
    placeholder: 'FILE',
    help: 'Path to a hosts file, whose names are answered instead of being forwarded',
  },
} as const satisfies OptionTable;
