/** Defines the command-line flags of `flotilla scheduler`. */
import type { OptionTable } from '@flotilla/base';

export const schedulerOptionTable = {
  kubeconfig: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Path to the kubeconfig file. Default: the one in --config',
  },
  config: {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Path to a KubeSchedulerConfiguration: profiles, plugins and their arguments',
  },
  identity: {
    kind: 'string',
    placeholder: 'NAME',
    help: 'Identity in leader election. Default: host name and process id',
  },
  'leader-elect': {
    kind: 'boolean',
    default: true,
    help: 'Schedule only while elected, unless --config turns that off; false is safe for a single replica only',
  },
} as const satisfies OptionTable;
