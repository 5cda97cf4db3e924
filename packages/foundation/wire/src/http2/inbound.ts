/**
 * Implements the handling of incoming HTTP/2 frames that client and server have in common: frame order, the
 * connection's flow-control window, pings and keepalive. A protocol violation throws a ConnectionError. Stream-level
 * frames are handled elsewhere, because they differ between client and server.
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

  /**
   * Sends the initial SETTINGS and the connection's flow-control window. `own` is one additional setting that is
   * specific to the client or the server.
   */
  announce(own: readonly [id: number, value: number]): void {
    writeSettings(this.#sender, [
      own,
      [SettingId.INITIAL_WINDOW_SIZE, streamWindowBytes],
      [SettingId.MAX_HEADER_LIST_SIZE, this.#limits.maxHeaderListBytes],
    ]);
    this.#window.announce();
  }

  /** Records that the peer's SETTINGS have arrived, which completes the handshake. */
  connected(): void {
    this.#hasPeerSettings = true;
    this.keepAlive.connected();
  }

  /**
   * Checks that a frame is allowed at this point. The first frame must be SETTINGS, and no other frame may interrupt a
   * header block.
   */
  checkOrder(type: number, streamId: number): void {
    if (!this.#hasPeerSettings && type !== FrameType.SETTINGS) throw protocolError('the first frame is not SETTINGS');
    const { unfinishedStreamId } = this.headers;
    if (unfinishedStreamId === undefined) return;
    if (type !== FrameType.CONTINUATION || streamId !== unfinishedStreamId) {
      throw protocolError('expected CONTINUATION');
    }
  }

  /** Charges a fragment of an unpadded DATA frame to the connection's flow-control window. */
  data(streamId: number, length: number): void {
    this.checkOrder(FrameType.DATA, streamId);
    this.#window.arrived(length);
  }

  /**
   * Charges the padded DATA frame in `bytes[start, end)` to the connection's flow-control window.
   * @returns the length of the frame's padding
   */
  paddedData(bytes: Buffer, start: number, end: number): number {
    const padding = readPaddingLength(bytes, start, end);
    this.#window.arrived(end - start);
    return padding;
  }

  /**
   * Processes a PING frame. Returns `answer` for an acknowledgment, or `question` for a new ping from the peer, which
   * the caller must acknowledge.
   */
  ping(header: FrameHeader, payload: Buffer): 'question' | 'answer' {
    const { answerTo } = takePing(header, payload);
    if (answerTo === undefined) return 'question';
    this.keepAlive.answered(answerTo);
    return 'answer';
  }
}

/**
 * The connection-level flow-control window for incoming data. It is replenished as data arrives, so only the per-stream
 * windows apply backpressure to the peer.
 */
const connectionWindowBytes = 16 * 1024 * 1024;

class ReceiveWindow {
  readonly #sender: Sender;
  /** The number of bytes received since the last WINDOW_UPDATE was sent. */
  #owedBytes = 0;

  constructor(sender: Sender) {
    this.#sender = sender;
  }

  /** Announces the window to the peer. Call it once, after the first SETTINGS. */
  announce(): void {
    this.#sender.words(FrameType.WINDOW_UPDATE, 0, 0, connectionWindowBytes - defaultWindowBytes);
  }

  /**
   * Charges received bytes to the window, and sends a WINDOW_UPDATE once half of the window is used.
   * @throws ConnectionError FLOW_CONTROL_ERROR if the peer exceeded the window
   */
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
