/** Shows the steps of a build as BuildKit's `--progress=plain` does. */
import { type Clock, type Timer, sizeText } from '@flotilla/base';

export interface StepProgress {
  log(line: string): void;
  /** Counts bytes that the step has written. */
  count(bytes: number): void;
  done(): void;
  cached(): void;
}

const titleMaxLength = 200;

/** A step that prints nothing for this long says that it is still running. */
const silenceMaxMs = 5_000;

export interface Progress {
  /** Prints the title of a new build step, and returns the reporter for that step's progress. */
  readonly beginStep: (title: string) => StepProgress;
  close(): void;
}

export function createProgress(report: (line: string) => void, clock: Clock): Progress {
  let count = 0;
  let timer: Timer | undefined;
  const beginStep = (title: string): StepProgress => {
    const [number, startMs] = [(count += 1), clock.monotonicMs()];
    let bytes = 0;
    const seconds = (digits: number): string => ((clock.monotonicMs() - startMs) / 1000).toFixed(digits);
    const end = (text: string): void => {
      timer?.cancel();
      report(`#${number} ${text}`);
    };
    const say = (text: string): void => {
      end(text);
      const written = (): string => (bytes > 0 ? `, ${sizeText(bytes)} written` : '');
      timer = clock.after(silenceMaxMs, () => say(`... running for ${seconds(0)}s${written()}`));
    };
    if (number > 1) report('');
    say(shortenInstruction(title));
    return {
      log: (line) => say(`${seconds(3)} ${line}`),
      count: (more) => void (bytes += more),
      done: () => end(`DONE ${seconds(1)}s`),
      cached: () => end('CACHED'),
    };
  };
  return { beginStep, close: () => timer?.cancel() };
}

export function shortenInstruction(instruction: string): string {
  const text = instruction.replace(/\s+/g, ' ');
  return text.length > titleMaxLength ? `${text.slice(0, titleMaxLength - 1)}…` : text;
}
