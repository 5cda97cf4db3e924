/**
 * Defines the commands that read and write objects, with their flags: `flotilla get`, `top`, `apply`, `delete`, `url`
 * and `logs`.
 */
import { type KubeConnection, openKubeConnection } from '@flotilla/api-client/raw-connection';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { type KubeconfigChoice, chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { type KubeFlags, withKube } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

async function withConnection(
  choice: KubeconfigChoice,
  use: (connection: KubeConnection) => Promise<void>,
): Promise<void> {
  const connection = await openKubeConnection(chooseKubeconfig(choice));
  try {
    await use(connection);
  } finally {
    connection.close();
  }
}

export function defineGet(command: Command, { screen, env }: ProgramContext): void {
  interface GetFlags extends KubeFlags {
    readonly allNamespaces?: boolean;
    readonly selector?: string;
    readonly output?: 'wide' | 'yaml' | 'json' | 'name';
  }
  withKube(command.arguments('<objects...>'))
    .option('-A, --all-namespaces', 'list objects across all namespaces')
    .option('-l, --selector <labels>', 'label selector, such as app=web')
    .addOption(new Option('-o, --output <format>', 'output format').choices(['wide', 'yaml', 'json', 'name']))
    .action((args: string[], flags: GetFlags) =>
      withConnection({ ...flags, env }, async (connection) => {
        const { getObjects } = await import('./get.ts');
        const namespace = flags.allNamespaces ? undefined : flags.namespace;
        // Write without filtering control characters: tables are already sanitized, and JSON and YAML must keep their
        // exact values.
        const tell = (text: string): void => screen.writeRaw(`${text}\n`);
        await getObjects(connection, args, { namespace, selector: flags.selector, output: flags.output, tell });
      }),
    );
}

export function defineTop(command: Command, { screen, env, signal }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  withKube(command)
    .option('-A, --all-namespaces', 'list pods across all namespaces')
    .action(async (flags: KubeFlags & { allNamespaces?: boolean }) => {
      const { top } = await import('./top.ts');
      say(await top(chooseKubeconfig({ ...flags, env }), flags.allNamespaces ? undefined : flags.namespace, signal));
    });
}

const loadManifests = async (files: readonly string[] = []) =>
  files.flatMap((await import('@flotilla/cluster/manifests')).readManifests);
const fileHelp = 'manifest file or directory; - for standard input; may be repeated';
const gatherFiles = (file: string, before: readonly string[] = []): readonly string[] => {
  if (/^https?:/.test(file)) throw new InvalidArgumentError('URLs are not supported.');
  return [...before, file];
};

export function defineApply(command: Command, { screen, env }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);

  withKube(command)
    .requiredOption('-f, --filename <file>', fileHelp, gatherFiles)
    .action(async (flags: KubeFlags & { filename: string[] }) => {
      const manifests = await loadManifests(flags.filename);
      const { applyManifests } = await import('./apply.ts');
      return withConnection({ ...flags, env }, (connection) =>
        applyManifests(connection, manifests, { namespace: flags.namespace, tell: say }),
      );
    });
}

export function defineDelete(command: Command, { screen, env }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);

  withKube(command.arguments('[objects...]'))
    .option('-f, --filename <file>', fileHelp, gatherFiles)
    .option('-l, --selector <labels>', 'label selector, such as app=web')
    .option('--all', 'delete all objects of the given types in the namespace')
    .option('--ignore-not-found', 'succeed even if an object does not exist')
    .action(async (args: string[], flags: KubeFlags & { filename?: string[]; selector?: string; all?: boolean }) => {
      const manifests = await loadManifests(flags.filename);
      const { deleteObjects } = await import('./delete.ts');
      return withConnection({ ...flags, env }, (connection) =>
        deleteObjects(connection, args, { ...flags, manifests, tell: say }),
      );
    });
}

export function defineUrl(command: Command, { screen, env }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  withKube(command.arguments('[name]')).action((name: string | undefined, flags: KubeFlags) =>
    withConnection({ ...flags, env }, async (connection) => {
      const { allUrls, formatServiceUrls } = await import('./url.ts');
      const scope = { connection, namespace: flags.namespace };
      say(await (name === undefined ? allUrls(scope) : formatServiceUrls(scope, name)));
    }),
  );
}

export function defineLogs(command: Command, { screen, env, signal }: ProgramContext): void {
  interface LogsFlags extends KubeFlags {
    readonly container?: string;
    readonly follow?: boolean;
    readonly previous?: boolean;
    readonly tail?: string;
  }
  withKube(command.arguments('<pod>'))
    .option('-c, --container <name>', 'container name')
    .option('-f, --follow', 'stream the logs')
    .option('-p, --previous', "print the logs of the container's previous run")
    .option('--tail <lines>', 'number of recent lines to print')
    .action((of: string, flags: LogsFlags) =>
      withConnection({ ...flags, env }, async (connection) => {
        const { printLogs } = await import('./logs.ts');
        await printLogs(connection, { ...flags, of, write: screen.writeRaw, signal });
      }),
    );
}
