/**
 * Implements RUN: executes a command in the sandbox, on an overlay of the stage's layers, and turns the files that it
 * changed into a layer.
 */
import { join } from 'node:path';
import { type EndStep, endAll } from '@flotilla/base';
import { unshareCommand, removeTree } from '@flotilla/linux';
import { resolveUser } from '../../format/image-user.ts';
import { readImageFile } from '../../layers/image-files.ts';
import { withHeredocs } from '../dockerfile/parser.ts';
import { instructionError } from '../dockerfile/words.ts';
import { readChanges } from '../files/changes.ts';
import { readOwnerList, writeOwnerList } from '../files/owner-list.ts';
import { resolveInTree, toLatin1 } from '../files/tree.ts';
import { describeStage, loadStageFiles, stageVariables } from '../stage/stage.ts';
import { toCommandArguments, configuredShell } from './config.ts';
import { type PlannedMount, lockMount, planMount } from './mounts.ts';
import type { LayerStep, Scope } from './scope.ts';
import { type StepMount, runnerMountPoints } from './step-runner.ts';

/**
 * Returns true for a proxy build argument such as `HTTP_PROXY`. As in Docker, these need no ARG instruction, and appear
 * neither in cache keys nor in the image.
 */
export function isProxyArg(name: string): boolean {
  return /^(?:https?|ftp|all|no)_proxy$/i.test(name);
}

interface Command {
  readonly argv: readonly string[];
  readonly mounts: readonly PlannedMount[];
  readonly hasNetwork: boolean;
}

export async function planRun(scope: Scope): Promise<LayerStep> {
  const { stage, instruction, build, flags } = scope;
  const [network = 'default'] = flags('network');
  if (network !== 'default' && network !== 'none') throw instructionError(`--network=${network} is not supported`);
  const { argv, script } = parseCommand(scope);
  const mounts: PlannedMount[] = script ? [{ open: () => [script] }] : [];
  for (const text of flags('mount')) mounts.push(await planMount(text, scope));
  const hasNetwork = network === 'default' && build.network === 'default';
  const { User: user, WorkingDir: directory } = stage.config;
  return {
    inputs: [
      ['RUN', argv, withHeredocs(instruction), [...stageVariables(stage)], user, directory, hasNetwork],
      [flags('mount'), mounts.map(({ input }) => input)],
      // The user namespace's ID mapping is part of the cache key, because a step with only one mapped ID passes
      // permission checks that it would otherwise fail.
      process.platform === 'linux' && unshareCommand(),
    ],
    async *make(log) {
      const scratch = build.cache.newScratch();
      yield* await execute({ argv, mounts, hasNetwork }, scope, { directory: scratch, log });
      await removeTree(scratch);
    },
  };
}

/**
 * Returns the argv of a RUN instruction. If the command consists only of a here-document, that is run as a script: by
 * the interpreter in its `#!` line if it has one, and otherwise by the shell.
 */
function parseCommand({ instruction, stage }: Scope): {
  readonly argv: readonly string[];
  readonly script?: StepMount;
} {
  const [heredoc] = instruction.heredocs;
  if (heredoc?.marker !== instruction.text)
    return { argv: toCommandArguments(withHeredocs(instruction), stage.config) };
  if (!heredoc.content.startsWith('#!')) return { argv: [...configuredShell(stage.config), heredoc.content] };
  const target = `/dev/pipes/${heredoc.name}`;
  const bytes = Buffer.from(heredoc.content);
  return { argv: [target], script: { type: 'file', target, bytes, mode: 0o755, uid: 0, gid: 0 } };
}

/** Runs the command of a RUN instruction in the sandbox, and returns the changed files as a layer. */
async function execute(
  { argv, mounts: planned, hasNetwork }: Command,
  { stage, build }: Scope,
  place: { readonly directory: string; readonly log: (line: string) => void },
): Promise<AsyncIterable<Buffer>> {
  const { cache, signal } = build;
  if (argv.length === 0) throw instructionError('RUN needs a command');
  const { runner, unpacker } = await build.sandbox();
  const { users } = runner;
  const { image } = describeStage(stage, build.platform);
  cache.hold({ layers: image.chains });
  const [{ layers, canOverlay }, lower] = await Promise.all([unpacker.unpack(image), loadStageFiles(stage, cache)]);
  if (!canOverlay)
    throw instructionError('RUN needs overlayfs, which the file system of the image store does not support');
  const accounts = { passwd: readImageFile(layers, '/etc/passwd'), group: readImageFile(layers, '/etc/group') };
  const user = resolveUser({ image: image.config.user, uid: undefined, gid: undefined }, accounts);
  const environment = new Map([
    ['HOME', user.home],
    ...[...build.givenArgs].filter(([name]) => isProxyArg(name)),
    ...stageVariables(stage),
    ...planned.flatMap((mount) => mount.environment ?? []),
  ]);
  const unlocks: EndStep[] = [];
  try {
    // Sort the locks so that all builds acquire them in the same order, which prevents deadlocks.
    const locks = new Set(planned.flatMap(({ lock }) => lock ?? []).sort());
    for (const lock of locks) unlocks.push(await lockMount(lock, build));
    const mounts: StepMount[] = [];
    for (const mount of planned) mounts.push(...(await mount.open(users)));
    mounts.sort((a, b) => a.target.length - b.target.length);
    const workingDirectory = image.config.workingDirectory || '/';
    const ownerList = users.hasOtherUsers ? undefined : join(place.directory, 'owners');
    const resolve = (target: string): string => resolveInTree(lower, toLatin1(target)).path;
    const bound = planned.flatMap(({ files }) => (files ? [[resolve(files.target), files.node] as const] : []));
    if (ownerList !== undefined) writeOwnerList(ownerList, [['', lower], ...bound]);
    const step = { ...place, layers, argv, environment, user, workingDirectory, mounts, ownerList, hasNetwork, signal };
    const { exitCode, upper } = await runner.run(step);
    if (exitCode !== 0) throw instructionError(`the command did not complete successfully: exit code ${exitCode}`);
    const targets = [...runnerMountPoints, ...mounts.map(({ target }) => target)];
    const mountPoints = targets.map(resolve);
    const listedOwners = ownerList === undefined ? undefined : readOwnerList(ownerList);
    return readChanges(upper, { lower, mountPoints, users, listedOwners });
  } finally {
    await endAll(unlocks);
  }
}
