/**
 * Defines the commands that read and write objects, with their flags: `flotilla get`, `top`, `apply`, `delete`, `url`
 * and `logs`.
 */
import type { ApiClient } from '@flotilla/api-client';
import { throwExplained } from '@flotilla/api-client/rest';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { type KubeconfigChoice, chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { type KubeFlags, withKube } from '../cluster-choice/cluster-flags.ts';
import { openObjectClient } from '../cluster-choice/with-client.ts';
import type { ProgramContext } from '../terminal/context.ts';

async function withObjectClient(choice: KubeconfigChoice, use: (client: ApiClient) => Promise<void>): Promise<void> {
  const client = await openObjectClient(chooseKubeconfig(choice));
  try {
    await use(client).catch(throwExplained);
  } finally {
    client.close();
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
      withObjectClient({ ...flags, env }, async (client) => {
        const { getObjects } = await import('./get.ts');
        const namespace = flags.allNamespaces ? undefined : flags.namespace;
        // Write without filtering control characters: tables are already sanitized, and JSON and YAML must keep their
        // exact values.
        const tell = (text: string): void => screen.writeRaw(`${text}\n`);
        await getObjects(client, args, { namespace, selector: flags.selector, output: flags.output, tell });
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
      return withObjectClient({ ...flags, env }, (client) =>
        applyManifests(client, manifests, { namespace: flags.namespace, tell: say }),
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
      return withObjectClient({ ...flags, env }, (client) =>
        deleteObjects(client, args, { ...flags, manifests, tell: say }),
      );
    });
}

export function defineUrl(command: Command, { screen, env }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  withKube(command.arguments('[name]')).action((name: string | undefined, flags: KubeFlags) =>
    withObjectClient({ ...flags, env }, async (client) => {
      const { allUrls, formatServiceUrls } = await import('./url.ts');
      const scope = { client, namespace: flags.namespace };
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
      withObjectClient({ ...flags, env }, async (client) => {
        const { printLogs } = await import('./logs.ts');
        await printLogs(client, { ...flags, of, write: screen.writeRaw, signal });
      }),
    );
}
