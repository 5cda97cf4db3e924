/**
 * The rules for arriving frames that are the same for a client and a server: their order, the connection's window, pings, and the signs
 * of life of the peer. A broken rule throws a ConnectionError. The frames of streams mean different things to the two sides, and are not here.
 */
import { readPaddingLength, takePing, writeSettings } from './control-frames.ts';
import type { FrameHeader } from './frame-reader.ts';
import { HeaderAssembly } from './header-assembly.ts';
import { KeepAlive, type KeepAliveOptions } from './keep-alive.ts';
import { type ConnectionLimits, FloodGuard } from './limits.ts';
import { ConnectionError, ErrorCode, FrameType, SettingId, defaultWindowBytes, protocolError } from './protocol.ts';
import type { Sender } from './sender.ts';
import { streamWindowBytes } from './stream.ts';

interface InboundOptions extends Pick<KeepAliveOptions, 'giveUp' | 'isIdle'> {
  readonly sender: Sender;
  readonly limits: ConnectionLimits;
}

export class Inbound {
  readonly headers: HeaderAssembly;
  readonly flood: FloodGuard;
  readonly keepAlive: KeepAlive;
  readonly #sender: Sender;
  readonly #limits: ConnectionLimits;
  readonly #window: ReceiveWindow;
  #hasPeerSettings = false;

  constructor({ sender, limits, ...liveness }: InboundOptions) {
    this.#sender = sender;
    this.#limits = limits;
    this.#window = new ReceiveWindow(sender);
    this.headers = new HeaderAssembly(limits);
    this.flood = new FloodGuard(limits);
    this.keepAlive = new KeepAlive({
      ...limits,
      ...liveness,
      ping: (payload) => sender.words(FrameType.PING, 0, 0, 0, payload),
    });
  }

  /** Whether the peer has sent its first SETTINGS. */
  get hasPeerSettings(): boolean {
    return this.#hasPeerSettings;
  }

  /** Tells the peer how much it may send. `own` is the setting that only this side has. */
  announce(own: readonly [id: number, value: number]): void {
    writeSettings(this.#sender, [
      own,
      [SettingId.INITIAL_WINDOW_SIZE, streamWindowBytes],
      [SettingId.MAX_HEADER_LIST_SIZE, this.#limits.maxHeaderListBytes],
    ]);
    this.#window.announce();
  }

  /** Notes that the peer has sent SETTINGS. */
  connected(): void {
    this.#hasPeerSettings = true;
    this.keepAlive.connected();
  }

  /** SETTINGS come first, and nothing comes between the frames of a header block. */
  checkOrder(type: number, streamId: number): void {
    if (!this.#hasPeerSettings && type !== FrameType.SETTINGS) throw protocolError('the first frame is not SETTINGS');
    const { unfinishedStreamId } = this.headers;
    if (unfinishedStreamId === undefined) return;
    if (type !== FrameType.CONTINUATION || streamId !== unfinishedStreamId) {
      throw protocolError('expected CONTINUATION');
    }
  }

  /** Counts a piece of a DATA frame without padding. */
  data(streamId: number, length: number): void {
    this.checkOrder(FrameType.DATA, streamId);
    this.#window.arrived(length);
  }

  /** Counts the padded DATA frame `bytes[start, end)`. @returns the length of its padding */
  paddedData(bytes: Buffer, start: number, end: number): number {
    const padding = readPaddingLength(bytes, start, end);
    this.#window.arrived(end - start);
    return padding;
  }

  /** Reads a PING. If it is the peer's own (`question`), the caller must answer it. */
  ping(header: FrameHeader, payload: Buffer): 'question' | 'answer' {
    const { answerTo } = takePing(header, payload);
    if (answerTo === undefined) return 'question';
    this.keepAlive.answered(answerTo);
    return 'answer';
  }
}

/**
 * The flow control of a connection's incoming data. Its window is given back as data is used: only the windows of streams hold a peer up.
 */
const connectionWindowBytes = 16 * 1024 * 1024;

class ReceiveWindow {
  readonly #sender: Sender;
  /** How much was used since it was last given back. */
  #owedBytes = 0;

  constructor(sender: Sender) {
    this.#sender = sender;
  }

  /** Announces the window to the peer. Call it once, after the first SETTINGS. */
  announce(): void {
    this.#sender.words(FrameType.WINDOW_UPDATE, 0, 0, connectionWindowBytes - defaultWindowBytes);
  }

  /** @throws ConnectionError FLOW_CONTROL_ERROR. */
  arrived(length: number): void {
    this.#owedBytes += length;
    if (this.#owedBytes > connectionWindowBytes) {
      throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, 'connection flow-control window exceeded');
    }
    if (this.#owedBytes < connectionWindowBytes >> 1) return;
    this.#sender.words(FrameType.WINDOW_UPDATE, 0, 0, this.#owedBytes);
    this.#owedBytes = 0;
  }
}
