/** The subcommands and flags of `flotilla compose`, which are Docker Compose's. */
import { type Command, Option } from 'commander';
import type { ConfigFlags } from '../compose/config.ts';
import type { Invocation, ProjectFlags } from '../compose/load.ts';
import type { ProgramContext } from './program.ts';

const gather = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];

export function addComposeCommands(program: Command, { screen, env, signal }: ProgramContext): void {
  const group = program
    .command('compose')
    .description('run the project of a compose.yaml')
    .option('-f, --file <file>', 'compose file; may be repeated (default: the nearest compose.yaml)', gather)
    .option('-p, --project-name <name>', "project name, and its namespace (default: the directory's name)")
    .option('--project-directory <directory>', "base of relative paths (default: the first file's directory)")
    .option('--env-file <file>', 'variables for interpolation; may be repeated (default: .env)', gather)
    .option('--profile <name>', 'enable the services of a profile; may be repeated', gather);
  const invocation = (services: readonly string[]): Invocation => ({
    projectFlags: group.opts<ProjectFlags>(),
    services,
    env,
    signal,
    print: (line) => screen.write(`${line}\n`),
    report: (line) => void process.stderr.write(`${line}\n`),
  });

  group
    .command('config [services...]')
    .description('print the project after merging and interpolation')
    .addOption(new Option('--format <format>', 'output format').choices(['yaml', 'json']).default('yaml'))
    .option('-o, --output <file>', 'write to a file')
    .option('-q, --quiet', 'only validate')
    .option('--services', 'print the service names')
    .option('--volumes', 'print the volume names')
    .option('--networks', 'print the network names')
    .option('--images', 'print the image names')
    .option('--profiles', 'print the profile names')
    .option('--environment', 'print the variables for interpolation')
    .action(async (services: string[], flags: ConfigFlags) =>
      (await import('../compose/config.ts')).config(invocation(services), flags),
    );
}
