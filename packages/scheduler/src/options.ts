/** The flags of `flotilla scheduler`. */
import { type OptionTable, healthAddressOption } from '@flotilla/base';

export const schedulerOptionTable = {
  kubeconfig: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'the API server to work for and the credential to show it (default: that of --config)',
  },
  config: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'a KubeSchedulerConfiguration: profiles, their plugins and arguments',
  },
  identity: {
    kind: 'string',
    placeholder: 'NAME',
    help: "name in elections (default: the host's name and the process id)",
  },
  'health-address': healthAddressOption,
  'leader-elect-lease-duration': {
    kind: 'integer',
    placeholder: 'SECONDS',
    min: 2,
    help: 'how long after the death of a leader another may lead; 15, unless --config says otherwise',
  },
} as const satisfies OptionTable;
