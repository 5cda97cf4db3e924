/** Adds the `--timeout` flag to a command that waits for a cluster, an image registry or a backup repository. */
import { type Command, InvalidArgumentError } from 'commander';
import { type TimeoutFlag, parseTimeout } from './terminal/pod-wait.ts';
import type { CommandWaits } from './terminal/waits.ts';

/** Leaves a command alone that defines its own `--timeout`, after which it kills pods, as `compose down` does. */
export function addTimeoutFlag(command: Command, startTimeout: CommandWaits['startTimeout'] | undefined): void {
  if (command.options.some(({ long }) => long === '--timeout')) return;
  command
    .option(
      '--timeout <duration>',
      'give up after this time, such as 90s or 10m (default: wait as long as there is progress)',
      parseLimit,
    )
    .hook('preAction', () => {
      const { timeout } = command.opts<TimeoutFlag>();
      if (timeout !== undefined) startTimeout?.(timeout);
    });
}

function parseLimit(text: string): number {
  const timeoutMs = parseTimeout(text);
  if (timeoutMs > 0) return timeoutMs;
  throw new InvalidArgumentError('Give a duration above 0, such as 90s or 10m.');
}
