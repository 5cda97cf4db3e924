/** Shows the steps of a build as BuildKit's `--progress=plain` does. */
import type { Clock } from '@flotilla/base';

export interface StepProgress {
  log(line: string): void;
  done(): void;
  cached(): void;
}

const titleMaxLength = 200;

/** Returns a function that prints the title of a new build step, and returns the reporter for that step's progress. */
export function createProgress(report: (line: string) => void, clock: Clock): (title: string) => StepProgress {
  let count = 0;
  return (title) => {
    const [number, startMs] = [(count += 1), clock.monotonicMs()];
    const say = (text: string): void => report(`#${number} ${text}`);
    const seconds = (digits: number): string => ((clock.monotonicMs() - startMs) / 1000).toFixed(digits);
    if (number > 1) report('');
    say(shortenInstruction(title));
    return {
      log: (line) => say(`${seconds(3)} ${line}`),
      done: () => say(`DONE ${seconds(1)}s`),
      cached: () => say('CACHED'),
    };
  };
}

export function shortenInstruction(instruction: string): string {
  const text = instruction.replace(/\s+/g, ' ');
  return text.length > titleMaxLength ? `${text.slice(0, titleMaxLength - 1)}…` : text;
}
