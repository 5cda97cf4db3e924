/**
 * Follows the tail of one container's log across restarts and lost connections, for the merged log of a workload. It
 * uses a WebSocket, because browsers allow only six concurrent HTTP requests to a server.
 */
import type { LogSource, TimedLine } from '../objects/log-sources.ts';
import { pathTo } from './discovery.ts';
import { describeRequestError, explainLogRefusal, openSocket } from './request.ts';
import { removeTerminalEscapes } from './use-log.ts';

export const linesPerContainer = 1_000;
/** Maximum length of a log line. A longer line is truncated and marked with `[cut]`. */
const maxLineCharacters = 10_000;
const maxCharacters = 500_000;
const reconnectPauseMs = 3_000;
const normalClosure = 1000;

export class ContainerLog {
  /** The reason why the log currently cannot be read, or undefined if there is no problem. */
  problem: string | undefined;
  readonly #onChange: () => void;
  #source: LogSource;
  #lines: TimedLine[] = [];
  /** The start of the last line, whose line break has not been received yet. */
  #unfinished = '';
  /**
   * True from the start of a connection until its first line arrives. A new connection resends the tail of the log, so
   * that line's timestamp determines which stored lines are dropped as duplicates.
   */
  #isReplay = false;
  #socket: WebSocket | undefined;
  /** The restart count of the terminated container instance whose log has been read completely. */
  #completedRun: number | undefined;
  #state: 'idle' | 'busy' | 'closed' = 'idle';

  constructor(source: LogSource, onChange: () => void) {
    this.#source = source;
    this.#onChange = onChange;
    this.update(source);
  }

  get isClosed(): boolean {
    return this.#state === 'closed';
  }

  get lines(): readonly TimedLine[] {
    return this.#lines;
  }

  /** Updates the container's status, and reconnects if there may be more of the log to read. */
  update(source: LogSource): void {
    this.#source = source;
    if (this.#state === 'idle' && this.#completedRun !== source.restartCount) this.#connect();
  }

  /** Stops following the log. The lines that were already received are kept. */
  close(): void {
    this.#state = 'closed';
    this.problem = undefined;
    this.#socket?.close();
  }

  #connect(): void {
    const { pod, container, restartCount, isRunning } = this.#source;
    const path = `${pathTo(pod)}/log?container=${container}`;
    const query = `&follow=true&timestamps=true&tailLines=${linesPerContainer}`;
    const socket = (this.#socket = openSocket(path + query, ['binary.k8s.io']));
    const decoder = new TextDecoder();
    let hasOpened = false;
    this.#state = 'busy';
    this.#isReplay = true;
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      hasOpened = true;
      this.#report(undefined);
    };
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => this.#append(decoder.decode(data, { stream: true }));
    socket.onclose = ({ code }) => {
      if (this.#unfinished !== '') this.#append('\n');
      if (this.isClosed) return;
      if (code === normalClosure && !isRunning) this.#completedRun = restartCount;
      if (!hasOpened) void this.#explainRefusal(path, socket);
      setTimeout(() => {
        if (this.isClosed) return;
        this.#state = 'idle';
        this.update(this.#source);
      }, reconnectPauseMs);
    };
  }

  async #explainRefusal(path: string, socket: WebSocket): Promise<void> {
    const problem = await explainLogRefusal(path).catch(describeRequestError);
    if (!this.isClosed && this.#socket === socket) this.#report(problem);
  }

  #report(problem: string | undefined): void {
    this.problem = problem;
    this.#onChange();
  }

  #append(text: string): void {
    const lines = (this.#unfinished + text).split('\n');
    this.#unfinished = (lines.pop() ?? '').slice(0, 2 * maxLineCharacters);
    for (const line of lines) this.#addLine(line);
    let characters = 0;
    const lastDropped = this.#lines.findLastIndex((line) => (characters += line.text.length) > maxCharacters);
    this.#lines = this.#lines.slice(Math.max(lastDropped + 1, this.#lines.length - linesPerContainer));
    this.#onChange();
  }

  #addLine(line: string): void {
    // The timestamp is optional, because error messages from the kubelet itself have none.
    const time = /^\d{4}-\S+(?= )/.exec(line)?.[0] ?? '';
    const timeMs = Date.parse(time);
    if (this.#isReplay && timeMs) this.#lines = this.#lines.filter((known) => known.timeMs < timeMs);
    this.#isReplay = false;
    const whole = time ? line.slice(time.length + 1) : line;
    const cut = whole.length > maxLineCharacters ? `${whole.slice(0, maxLineCharacters)} [cut]` : whole;
    this.#lines.push({
      source: this.#source.label,
      text: `${removeTerminalEscapes(cut)}\n`,
      time,
      timeMs: Math.max(timeMs || 0, this.#lines.at(-1)?.timeMs ?? 0),
    });
  }
}
