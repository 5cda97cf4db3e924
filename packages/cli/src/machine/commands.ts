/** The flags of `flotilla init`, `join`, `check-config`, `resume`, `stop-pods` and `leave`. */
import { defaultMachineState } from '@flotilla/cluster';
import { type Command, Option } from 'commander';
import type { CheckConfigFlags } from './check-config.ts';
import type { InitFlags, LeaveFlags, SetUpFlags, StateFlags } from './machine.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { type TimeoutFlag, parseTimeout, withPodTimeout } from '../terminal/pod-wait.ts';

const load = () => import('./machine.ts');

export function addMachineCommands(program: Command, context: ProgramContext): void {
  withSetUp(program.command('init'))
    .description('create a cluster on this machine, which others can join')
    .option('--pod-cidr <cidr>', 'range of pod addresses (default: 10.244.0.0/16)')
    .option('--service-cidr <cidr>', 'range of Service addresses (default: 10.96.0.0/12)')
    .option(
      '--virtual-ip <address>',
      "a free address of the servers' subnet, which one of them holds for the API, Ingresses and LoadBalancers",
    )
    .option('--datastore-endpoint <urls>', 'keep the cluster in this existing etcd; URLs separated by commas')
    .option('--datastore-cafile <file>', "CA bundle that verifies the datastore's certificate")
    .option('--datastore-certfile <file>', 'client certificate for the datastore')
    .option('--datastore-keyfile <file>', 'private key for --datastore-certfile')
    .action(async (flags: InitFlags) => (await load()).init(flags, context));
  withSetUp(program.command('join <string>'))
    .description('add this machine to a cluster, as a server or a worker; `token create` prints the string')
    .action(async (text: string, flags: SetUpFlags) => (await load()).join(text, flags, context));
  withMachineState(program.command('check-config'))
    .description('check /etc/flotilla/config.yaml, which sets OIDC, audit, reserved resources, evictions and timings')
    .addOption(new Option('--accept').hideHelp())
    .action(async (flags: CheckConfigFlags) => (await import('./check-config.ts')).checkConfig(flags, context));
  withMachineState(program.command('resume'))
    .description('run a machine that has been set up, until stopped; the systemd unit runs this')
    .action(async (flags: StateFlags) => (await load()).resume(flags, context));
  withPodTimeout(withMachineState(program.command('stop-pods')))
    .description("stop this machine's pods gracefully, until Flotilla starts again; systemd runs this at a shutdown")
    .action(async (flags: StateFlags & TimeoutFlag) => (await load()).stopPods(flags, context));
  withMachineState(program.command('leave'))
    .description('drain this machine, remove it from its cluster, and clean it; the files of its volumes are kept')
    .option(
      '--force',
      'skip the drain, and clean the machine even if it is the last server or the cluster is unreachable',
    )
    .option('-y, --yes', 'do not ask before stranding the claims whose data is on this machine')
    .option(
      '--timeout <duration>',
      'give up a drain after this time, such as 10m, and kill the pods that outlive a drain by as much; 0 kills those at once (default: wait as long as there is progress)',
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
      'IPv4 address at which clients reach this machine through NAT; may be repeated, and `none` removes all',
      gather,
    )
    .option('--node-name <name>', "name of this machine's node (default: the host name)")
    .addOption(
      new Option('--runtime <name>', 'what runs the pods (default: sandbox)').choices(['sandbox', 'containerd']),
    )
    .option('--container-runtime-endpoint <socket>', "containerd's socket", 'unix:///run/containerd/containerd.sock')
    .option('--tls-san <name>', "further name or address in a server's API certificate; may be repeated", gather)
    .option('--foreground', 'run until stopped instead of installing a systemd unit; the same command resumes')
    .addHelpText(
      'after',
      '\nFurther settings are read from /etc/flotilla/config.yaml, which docs/machine-config.md describes.',
    );
}
