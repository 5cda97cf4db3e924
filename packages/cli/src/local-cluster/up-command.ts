/** The flags of `flotilla up`. */
import { resolveConfigFile } from '@flotilla/cluster';
import { maxNodes } from '@flotilla/local-cluster';
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import { detachedVariable, tellParent, upDetached } from './detached.ts';
import { type StartFlags, toStartRequest } from './request.ts';
import { takeServiceFlags, upAsService } from './service.ts';
import { type SettleFlags, refuseToStartEmpty, settleProject, settledBase } from './settle-project.ts';
import { withState } from '../cluster-choice/cluster-flags.ts';

interface UpFlags extends StartFlags, SettleFlags {
  readonly service?: boolean;
  readonly detach?: boolean;
}

export function addUpCommand(program: Command, context: ProgramContext): void {
  withState(program.command('up'))
    .description('start and supervise a cluster; Ctrl-C stops it')
    .option('--name <name>', "name of the cluster (default: the config's, the last one started here, or `single`)")
    .option('--nodes <number>', "number of nodes (default: the config's)", parseNodes)
    .option('--members <number>', "number of store members of a new cluster (default: the config's)", parseMembers)
    .option(
      '--config <file>',
      'cluster config file, or `single` (one node; the default) or `local` (three nodes, three store members)',
      resolveConfigFile,
    )
    .option(
      '--registries <file>',
      "mirrors, plain-HTTP registries, certificates and credentials, as in k3s's registries.yaml",
    )
    .option('--no-registries', 'forget the last --registries')
    .option('--manifests <directory>', 'folder of manifests to apply at each start, and when it changes')
    .option('--no-manifests', 'forget the last --manifests')
    .option('--apply <file>', 'manifest to apply once the cluster is ready')
    .option('--detach', 'return when the cluster is ready, and leave it running')
    .option('--service', 'like --detach, and start it again after a reboot (a systemd user unit or a launchd agent)')
    .option('--adopt', 'in a copied or moved project: take over the clusters that it points to')
    .addOption(new Option('--new', 'in a copied or moved project: start an empty cluster instead').conflicts('adopt'))
    .addHelpText('after', '\nA cluster remembers --nodes, --members, --config, --registries and --manifests.')
    .action((flags: UpFlags) => up({ ...flags, ...takeServiceFlags(flags, context.env) }, context));
}

async function up(flags: UpFlags, context: ProgramContext): Promise<void> {
  // The background process of `--detach` gets the same flags, but its parent has settled the project.
  const isSettled = context.env[detachedVariable] === '1';
  const base = isSettled ? settledBase(flags.stateDir) : await settleProject(flags, context);
  const request = toStartRequest(flags, base);
  refuseToStartEmpty(request.state, flags);
  if (flags.detach === true && flags.service !== true) {
    // The background process gets `--timeout` too, and knows what is missing.
    context.waits?.cancelTimeout();
    return upDetached(request.state, context.screen.write);
  }
  const { nextSteps, runUp } = await import('./foreground.ts');
  if (flags.service === true) {
    const { state, config } = request;
    const env = { ...context.env, [detachedVariable]: 'service' };
    return upAsService(state, flags, {
      ...context,
      nextSteps: () => nextSteps({ state, name: config.name }, { ...flags, env }),
    });
  }
  return runUp({ ...flags, ...request, ...context, onReady });
}

function onReady(message?: string): void {
  void tellParent(message === undefined ? { type: 'ready' } : { type: 'failed', message });
}

function parseNodes(text: string): number {
  if (/^\d+$/.test(text) && Number(text) <= maxNodes) return Number(text);
  throw new InvalidArgumentError(`Give a number from 0 to ${maxNodes}.`);
}

function parseMembers(text: string): number {
  if (/^[1357]$/.test(text)) return Number(text);
  throw new InvalidArgumentError('Give 1, 3, 5 or 7: an even number tolerates no more failures than the one below.');
}
