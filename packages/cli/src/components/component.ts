/** A component as the command runs it: its flags, and how it starts from them. */
import type { LogLevel, Logger, OptionTable, Running } from '@flotilla/base';

export const componentNames = [
  'brain',
  'apiserver',
  'scheduler',
  'controllers',
  'kubelet',
  'proxy',
  'dns',
  'ingress',
  'nodes',
  'envtest',
] as const;
export type ComponentName = (typeof componentNames)[number];

export interface StartInput {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Makes the component's logger once its level is known. */
  readonly logger: (level: LogLevel) => Logger;
}

/** A component that runs. */
export interface Started extends Running {
  /** Resolves when the component serves. Absent when it serves from the start. */
  readonly ready?: Promise<void>;
  /** The time that the component's flags allow for its shutdown, milliseconds. It gets 5 s more. Default: 0. */
  readonly endsWithinMs?: number;
}

export interface Component {
  readonly options: OptionTable;
  /** The prefix of the environment variables that replace flags. Without it only flags count. */
  readonly envPrefix?: string;
  /** Further commands of the component: `flotilla brain restore …`. Each returns the text to print. */
  readonly commands?: Readonly<Record<string, (input: StartInput) => Promise<string>>>;
  /** @throws OperatingError whose message says what to do */
  start(input: StartInput): Promise<Started>;
  /** Called once the component serves and its code is loaded, only if the component has a process of its own. */
  readonly whenReady?: () => void;
}

export function isComponentName(word: string | undefined): word is ComponentName {
  return componentNames.some((name) => name === word);
}

/** One line for each component, for the help text. */
export const componentSummaries: Readonly<Record<ComponentName, string>> = {
  brain: "run one member of the replicated store; takes etcd's flags",
  apiserver: 'run one API server',
  scheduler: 'run one scheduler; of several, one leads',
  controllers: 'run one controller manager; of several, one leads',
  kubelet: 'run the agent of one node',
  proxy: 'run the service proxy of one node',
  dns: 'run one DNS server of the cluster',
  ingress: 'run an ingress controller',
  nodes: 'simulate many nodes that run nothing, for tests at scale',
  envtest: 'print the directory of the programs for envtest, which tests Go operators',
};
