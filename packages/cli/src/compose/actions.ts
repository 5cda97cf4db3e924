/** Contains the flags and helper functions that the subcommands of `flotilla compose` share. */
import { type Command, CommanderError, InvalidArgumentError, Option } from 'commander';
import { unlessAborted } from '@flotilla/base';
import { withDryRunMark } from '@flotilla/compose/commands/session/dry-run';
import { simulateImages } from '@flotilla/compose/commands/images/simulated-images';
import { type Invocation, type ProjectFlags, withoutProgress } from '@flotilla/compose/commands/session/load';
import type { ClusterRequest } from './session/project-cluster.ts';
import type { RegistryImages } from '@flotilla/compose/commands/images/registry';
import type { Session } from '@flotilla/compose/commands/session/session';
import {
  type ClusterChoice,
  chooseNode,
  localClusterOfKubeconfig,
  remoteKubeconfig,
} from '../cluster-choice/choose-cluster.ts';
import { withChoice } from '../cluster-choice/cluster-flags.ts';
import type { ImageFlags } from '../image/image.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { writeReport } from '../terminal/screen.ts';

export type ClusterFlags = ClusterChoice & { readonly kubeconfig?: string };

/**
 * Opens a session with the cluster and calls `run` in it. If `run` returns a nonzero number, the command exits with
 * that code.
 */
type InSession = (
  services: readonly string[],
  flags: ClusterFlags,
  run: (session: Session) => Promise<number | void>,
) => Promise<void>;

/** The helper functions with which the compose subcommands implement their actions. */
export interface Actions {
  readonly invocation: (services: readonly string[]) => Invocation;
  readonly images: (flags: ImageFlags) => RegistryImages;
  /** Runs a command that needs the compose file. */
  readonly inSession: InSession;
  /** Runs a command that also works without a compose file, given the project's name (`-p NAME`). */
  readonly inSessionByName: InSession;
  readonly clusterRequest: (flags: ClusterFlags) => ClusterRequest;
  /**
   * Returns true if the flags and the environment select a multi-machine or remote cluster, rather than a local cluster
   * of `flotilla up`.
   */
  readonly hasOwnMachines: (flags: ClusterFlags) => boolean;
}

export const collectRepeatedFlag = (value: string, before: readonly string[] = []): readonly string[] => [
  ...before,
  value,
];

export function parsePositiveInteger(value: string): number {
  if (!/^[1-9]\d*$/.test(value)) throw new InvalidArgumentError('It must be a positive integer.');
  return Number(value);
}

export const withCluster = (command: Command): Command =>
  withChoice(command).option(
    '--kubeconfig <file>',
    "kubeconfig file (default: $KUBECONFIG, or the kubeconfig of the project's cluster)",
  );

export const withImageStore = (command: Command): Command =>
  command
    .option('--image-dir <directory>', "image store directory (default: the kubelet's image store)")
    .option(
      '--registries <file>',
      "file with registry mirrors, certificates and credentials, in the format of k3s's registries.yaml (default: the cluster's file)",
    );

export const withLogFormat = (command: Command): Command =>
  command
    .option('--no-color', "don't color the output")
    .option('--no-log-prefix', "don't prefix each line with the replica's name");

export const pullOption = (): Option =>
  new Option('--pull <policy>', "pull policy that overrides the services' pull_policy").choices([
    'always',
    'missing',
    'never',
    'build',
  ]);

/**
 * Returns a flag of Docker Compose that the help omits: an older spelling, or a flag that asks for what Flotilla does
 * anyway, such as `--quiet-pull` or `--no-trunc`.
 */
export const hiddenOption = (flags: string): Option => new Option(flags).hideHelp();

/** Returns the flag that overrides `COMPOSE_REMOVE_ORPHANS`. */
export const keepOrphansOption = (): Option => hiddenOption('--remove-orphans=false').implies({ removeOrphans: false });

/** Ctrl-C abandons these subcommands, which only read. The exception is `logs --follow`, which ends normally. */
const queries = new Set(['images', 'logs', 'port', 'ps', 'top']);

export function createComposeActions(
  group: Command,
  { screen, env, signal, waits, forwardSignals }: ProgramContext,
): Actions {
  const isDryRun = (): boolean => group.opts<ProjectFlags>().dryRun === true;
  function chooseReport(): Invocation['report'] {
    if (group.opts<ProjectFlags>().progress === 'quiet') return withoutProgress(writeReport);
    return isDryRun() ? withDryRunMark(writeReport) : writeReport;
  }
  const invocation = (services: readonly string[]): Invocation => ({
    projectFlags: group.opts<ProjectFlags>(),
    services,
    env,
    signal,
    print: (line) => screen.writeRaw(`${line}\n`),
    report: chooseReport(),
    confirm: async (question) => (await import('../terminal/ask.ts')).askYesOrNo(question),
  });
  const clusterRequest = (flags: ClusterFlags): ClusterRequest => ({
    command: group.args[0] ?? '',
    flags: { ...flags, env },
    isDryRun: isDryRun(),
    signal,
    waits,
    report: invocation([]).report,
  });
  /** The cluster of the open session, whose image store and registries the command uses. */
  let chosen: ClusterChoice | undefined;
  const sessionRunner =
    ({ worksByName }: { readonly worksByName: boolean }): InSession =>
    async (services, flags, run) => {
      const { withSession } = await import('./session/open-session.ts');
      const cluster = { clusterRequest: clusterRequest(flags), waits, worksByName };
      const code = await withSession(
        { ...invocation(services), ...cluster, ...(forwardSignals && { forwardSignals }) },
        (session) => {
          chosen = session.choice;
          const isQuery = queries.has(group.args[0] ?? '') && !('follow' in flags);
          return unlessAborted(run(session), isQuery ? signal : undefined);
        },
      );
      if (code) throw new CommanderError(code, 'compose.exit', '');
    };
  const simulated = new Set<string>();
  const loadImages = () => import('../image/image.ts');
  return {
    invocation,
    images: (given) => {
      const flags = { ...given, ...chosen };
      if (isDryRun()) return simulateImages(async (image) => (await loadImages()).findImageId(flags, image), simulated);
      return {
        idOf: async (image) => (await loadImages()).withImages(flags, async ({ find }) => find(image)?.image.id),
        build: async (request, report) =>
          (await import('../image/image-build.ts')).buildImage(flags, request, { env, signal, waits, report }),
        locate: async (image) =>
          (await loadImages()).locateImage(flags, image, { env, signal, waits, report: writeReport }),
        pull: async (image) =>
          (await loadImages()).pullImage(flags, image, { env, signal, waits, report: writeReport }),
        remove: async (image) =>
          (await loadImages()).removeImages(flags, [image], {
            env,
            signal,
            waits,
            report: writeReport,
            isUnused: true,
          }),
        push: async (image, report) => (await loadImages()).pushImage(flags, image, { env, signal, waits, report }),
      };
    },
    inSession: sessionRunner({ worksByName: false }),
    inSessionByName: sessionRunner({ worksByName: true }),
    clusterRequest,
    hasOwnMachines: (flags) =>
      chooseNode(flags) !== undefined ||
      (remoteKubeconfig({ ...flags, env }) !== undefined && !localClusterOfKubeconfig({ ...flags, env })),
  };
}
