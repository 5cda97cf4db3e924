/** Runs the programs that set up the machine's network: `ip`, `bridge`, `nft`, `wg`, and CNI plugins. */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { readScript, runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';

interface ToolInput {
  readonly input?: string;
  readonly env?: NodeJS.ProcessEnv;
  /** The `cgroup.procs` files of the cgroup in which the program runs. Default: this process's cgroup. */
  readonly cgroupFiles?: readonly string[];
}

const timeoutMs = 240_000;

/**
 * Runs a network tool and returns its stdout.
 * @throws OperatingError `NETWORK_SETUP_FAILED` if the program fails; the message contains its output
 */
export async function runTool(argv: readonly string[], { input = '', env, ...place }: ToolInput = {}): Promise<string> {
  const options = { ...place, input, timeoutMs, env: { ...toolEnvironment(), ...env } };
  const { code, stdout, stderr } = await runProgram(argv, options).catch((error: unknown) => {
    throw new OperatingError('NETWORK_SETUP_FAILED', `${argv[0]}: ${errorMessageOf(error)}`, { cause: error });
  });
  if (code === 0) return stdout;
  const output = `${stdout} ${stderr}`.replace(/\s+/g, ' ').trim();
  throw new OperatingError(
    'NETWORK_SETUP_FAILED',
    `${argv[0]}: ${output || (code === null ? 'killed' : `exit code ${code}`)}`,
  );
}

/** Runs one of this package's shell scripts, and returns the non-empty lines of its output. */
export async function runScript(url: URL, ...args: readonly string[]): Promise<readonly string[]> {
  const output = await runTool(['sh', '-c', readScript(url), 'sh', ...args]);
  return output.split('\n').filter((line) => line !== '');
}
