/** Defines the `flotilla status` command and its flags. */
import { type Command, CommanderError, InvalidArgumentError, Option } from 'commander';
import type { ClusterChoice } from '../cluster-choice/choose-cluster.ts';
import { withNameArgument } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { parseTimeout } from '../terminal/pod-wait.ts';

interface StatusFlags extends ClusterChoice {
  readonly kubeconfig?: string;
  readonly output?: 'json';
  /** The time limit for each check, in milliseconds. */
  readonly timeout: number;
}

export function defineStatus(command: Command, context: ProgramContext): void {
  const { screen, env } = context;
  withNameArgument(command)
    .option(
      '--kubeconfig <file>',
      "check the cluster of this kubeconfig file (default: this machine's cluster, or the cluster of $KUBECONFIG)",
    )
    .addOption(
      new Option('-o, --output <format>', 'print the findings and tables in a machine-readable format').choices([
        'json',
      ]),
    )
    .addOption(
      new Option('--timeout <duration>', 'time limit for each check; a slower check is reported as not checked')
        .argParser(parsePositiveTimeout)
        .default(15_000, '15s'),
    )
    .action(async (_name: unknown, { output, timeout, ...choice }: StatusFlags) => {
      const [{ readStatus }, { renderStatus }] = await Promise.all([
        import('./status.ts'),
        import('../view/findings.ts'),
      ]);
      const status = await readStatus({ ...choice, env }, timeout, context);
      screen.write(`${renderStatus(status, output ?? 'text')}\n`);
      if (status.findings.length > 0) throw new CommanderError(1, 'status.findings', '');
    });
}

function parsePositiveTimeout(text: string): number {
  const timeoutMs = parseTimeout(text);
  if (timeoutMs <= 0) throw new InvalidArgumentError('Give a duration above 0, such as 30s.');
  return timeoutMs;
}
