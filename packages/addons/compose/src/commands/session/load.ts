/** Loads the compose project that the flags of `flotilla compose` select. */
import { readStandardInput } from '@flotilla/base/text-file';
import { fileMaxBytes } from '../../project/loader/model.ts';
import { type LoadChecks, loadProject } from '../../project/loader/load.ts';
import { type Project } from '../../project/loader/project.ts';

export interface ProjectFlags {
  readonly file?: readonly string[];
  readonly projectName?: string;
  readonly projectDirectory?: string;
  readonly envFile?: readonly string[];
  readonly profile?: readonly string[];
  readonly progress?: string;
  readonly ansi?: string;
  readonly allResources?: boolean;
  readonly dryRun?: boolean;
}

/** The arguments, environment and output functions of one `flotilla compose` command. */
export interface Invocation {
  readonly projectFlags: ProjectFlags;
  /** The services named on the command line. */
  readonly services: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly signal: AbortSignal;
  /** Prints a line of the command's result to standard output. */
  readonly print: (line: string) => void;
  /** Prints a line of progress, or a warning, to standard error. */
  readonly report: (line: string) => void;
  /** Asks the user a question, and returns true for yes. */
  readonly confirm: (question: string) => Promise<boolean>;
}

export async function loadInvokedProject(
  { projectFlags: flags, services, env, report }: Invocation,
  checks: LoadChecks = {},
): Promise<Project> {
  return loadProject({
    ...checks,
    cwd: process.cwd(),
    env,
    files: flags.file,
    stdin: flags.file?.includes('-') ? await readStandardInput(fileMaxBytes) : undefined,
    envFiles: flags.envFile,
    name: flags.projectName,
    directory: flags.projectDirectory,
    profiles: flags.profile,
    services,
    warn: (message) => report(`warning: ${message}`),
  });
}

/** Wraps `report` so that it drops progress lines, which are the indented ones, and keeps warnings. */
export const withoutProgress =
  (report: Invocation['report']): Invocation['report'] =>
  (line) =>
    void (line.startsWith(' ') || report(line));
