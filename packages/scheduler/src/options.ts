/** The flags of `flotilla scheduler`. */
import { type OptionTable, healthAddressOption } from '@flotilla/base';

export const schedulerOptionTable = {
  kubeconfig: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'path to the kubeconfig file (default: the one in --config)',
  },
  config: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'path to a KubeSchedulerConfiguration: profiles, plugins and their arguments',
  },
  identity: {
    kind: 'string',
    placeholder: 'NAME',
    help: 'identity in leader election (default: host name and process id)',
  },
  'health-address': healthAddressOption,
  'leader-elect-lease-duration': {
    kind: 'integer',
    placeholder: 'SECONDS',
    min: 2,
    help: 'how long after the leader dies another candidate may take over (default: 15, or the value in --config)',
  },
} as const satisfies OptionTable;
