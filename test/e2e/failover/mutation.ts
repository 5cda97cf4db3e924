/**
 * Mutates one piece of Flotilla's code as it is loaded, to prove that a test detects the change. `node --import` loads
 * this module into every process of the cluster under test. The variable `MUTATION` specifies what to find in the
 * bundle's scripts, and its replacement.
 */
import fs from 'node:fs';
import { fileURLToPath } from 'node:url';
import vm from 'node:vm';

export interface Mutation {
  /** The code to find, as the source of a regular expression. It must match the bundled and minified code. */
  readonly find: string;
  readonly replace: string;
}

/**
 * Returns the environment variables that make a process and its children load the mutated code. The compile cache is
 * disabled, so that the mutated code is not reused by other processes.
 * @throws Error if the bundle no longer contains the code to find
 */
export function mutatedEnvironment(mutation: Mutation): NodeJS.ProcessEnv {
  const script = new URL('../../../packages/cli/dist/bundle/programs.chunks', import.meta.url);
  if (!new RegExp(mutation.find).test(fs.readFileSync(script, 'utf8')))
    throw new Error(`the bundle does not match /${mutation.find}/: adapt the mutation to the new code`);
  const options = `--import=${fileURLToPath(import.meta.url)}`;
  return {
    NODE_OPTIONS: options,
    FLOTILLA_NODE_OPTIONS: options,
    NODE_DISABLE_COMPILE_CACHE: '1',
    MUTATION: JSON.stringify(mutation),
  };
}

const given = process.env['MUTATION'];
if (given !== undefined) mutateScripts(JSON.parse(given) as Mutation);

function mutateScripts({ find, replace }: Mutation): void {
  vm.Script = class extends vm.Script {
    constructor(source: string, options?: vm.ScriptOptions) {
      super(
        source.replace(new RegExp(find), () => replace),
        options,
      );
    }
  };
}
