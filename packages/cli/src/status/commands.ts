/** The flags of `flotilla status`. */
import { type Command, CommanderError, InvalidArgumentError, Option } from 'commander';
import type { ClusterChoice } from '../cluster-choice/choose-cluster.ts';
import { withNameArgument } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { parseTimeout } from '../terminal/pod-wait.ts';

interface StatusFlags extends ClusterChoice {
  readonly kubeconfig?: string;
  readonly output?: 'json';
  /** Milliseconds. */
  readonly timeout: number;
}

export function addStatusCommand(program: Command, context: ProgramContext): void {
  const { screen, env } = context;
  withNameArgument(program.command('status'))
    .description('check a cluster, show what is wrong and what to do, and exit with 1 unless all is well')
    .option(
      '--kubeconfig <file>',
      'show the cluster of this kubeconfig (default: the one on this machine, or that of $KUBECONFIG)',
    )
    .addOption(new Option('-o, --output <format>', 'print the findings and the tables for a program').choices(['json']))
    .addOption(
      new Option('--timeout <duration>', 'report a check as not made if it takes longer than this')
        .argParser(parsePositiveTimeout)
        .default(15_000, '15s'),
    )
    .action(async (_name: unknown, { output, timeout, ...choice }: StatusFlags) => {
      const { readStatus } = await import('./status.ts');
      const { findings, text, details } = await readStatus({ ...choice, env }, timeout, context);
      const healthy = findings.length === 0;
      screen.write(`${output === 'json' ? JSON.stringify({ healthy, findings, ...details }, undefined, 2) : text}\n`);
      if (!healthy) throw new CommanderError(1, 'status.findings', '');
    });
}

function parsePositiveTimeout(text: string): number {
  const timeoutMs = parseTimeout(text);
  if (timeoutMs <= 0) throw new InvalidArgumentError('Give a duration above 0, such as 30s.');
  return timeoutMs;
}
