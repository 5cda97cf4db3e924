/**
 * Defines the commands `flotilla init`, `join`, `check-config`, `resume`, `stop-pods` and `leave`, with their flags.
 */
import { defaultMachineState } from '@flotilla/cluster';
import { type Command, Option } from 'commander';
import type { CheckConfigFlags } from './check-config.ts';
import type { InitFlags, JoinFlags, LeaveFlags, StateFlags } from './machine.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { type TimeoutFlag, parseTimeout, withPodTimeout } from '../terminal/pod-wait.ts';

const load = () => import('./machine.ts');

export function defineInit(command: Command, context: ProgramContext): void {
  withSetUp(command)
    .option('--pod-cidr <cidr>', 'range of pod addresses (default: 10.244.0.0/16)')
    .option('--service-cidr <cidr>', 'range of Service addresses (default: 10.96.0.0/12)')
    .option(
      '--virtual-ip <address>',
      "unused address in the servers' subnet; one server at a time holds it for the API, Ingresses and LoadBalancers",
    )
    .option(
      '--datastore-endpoint <urls>',
      "store the cluster's state in an existing etcd; give its URLs, separated by commas",
    )
    .option('--datastore-cafile <file>', "CA bundle that verifies the datastore's certificate")
    .option('--datastore-certfile <file>', 'client certificate for the datastore')
    .option('--datastore-keyfile <file>', 'private key for --datastore-certfile')
    .action(async (flags: InitFlags) => (await load()).init(flags, context));
}

export function defineJoin(command: Command, context: ProgramContext): void {
  withSetUp(command.arguments('<string>'))
    .option('--behind-nat', 'join a worker that only dials out, and needs no open port (default: if NAT is detected)')
    .action(async (text: string, flags: JoinFlags) => (await load()).join(text, flags, context));
}

export function defineCheckConfig(command: Command, context: ProgramContext): void {
  withMachineState(command)
    .addOption(new Option('--accept').hideHelp())
    .action(async (flags: CheckConfigFlags) => (await import('./check-config.ts')).checkConfig(flags, context));
}

export function defineResume(command: Command, context: ProgramContext): void {
  withMachineState(command).action(async (flags: StateFlags) => (await load()).resume(flags, context));
}

export function defineStopPods(command: Command, context: ProgramContext): void {
  withPodTimeout(withMachineState(command)).action(async (flags: StateFlags & TimeoutFlag) =>
    (await load()).stopPods(flags, context),
  );
}

export function defineLeave(command: Command, context: ProgramContext): void {
  withMachineState(command)
    .option(
      '--force',
      'skip the drain, and clean up the machine even if it is the last server or the cluster is unreachable',
    )
    .option(
      '-y, --yes',
      'do not ask for confirmation if this machine has the data of PersistentVolumeClaims, emptyDir volumes, pods without a controller, saved snapshots, or possibly the only copy of the store',
    )
    .option(
      '--timeout <duration>',
      'time limit for the drain, such as 10m; pods left after the drain get the same time again before they are killed; 0 does not limit the drain, but kills those pods immediately (default: wait as long as there is progress)',
      parseTimeout,
    )
    .action(async (flags: LeaveFlags & TimeoutFlag) => (await load()).leave(flags, context));
}

export function withMachineState(command: Command): Command {
  return command.option('--state-dir <directory>', "directory for this machine's state", defaultMachineState);
}

export function withSetUp(command: Command): Command {
  const gather = (value: string, before: readonly string[] = []) => [...before, ...value.split(',')];
  return withMachineState(command)
    .option(
      '--address <address>',
      'IPv4 address or interface at which the other machines reach this one (default: detected)',
    )
    .option(
      '--external-address <address>',
      'address at which clients reach this machine through NAT, or workers reach this server by IPv6; may be repeated, and `none` removes all',
      gather,
    )
    .option('--cni-plugins', "let the CNI configuration in /etc/cni/net.d replace Flotilla's pod network")
    .option('--node-name <name>', "name of this machine's node (default: the host name)")
    .addOption(
      new Option('--runtime <name>', 'container runtime for the pods (default: sandbox)').choices([
        'sandbox',
        'containerd',
      ]),
    )
    .option('--container-runtime-endpoint <socket>', "containerd's socket", 'unix:///run/containerd/containerd.sock')
    .option('--tls-san <name>', "additional name or address for a server's API certificate; may be repeated", gather)
    .option(
      '--foreground',
      'run in the foreground instead of installing a systemd unit; run the same command again to resume',
    )
    .addHelpText(
      'after',
      '\nFurther settings are read from /etc/flotilla/config.yaml, which docs/guides/configure-a-machine.md describes.',
    );
}
