/**
 * The flow control of a connection's incoming data. Its window is given back as data is used: only the windows of streams hold a peer up.
 */
import { ConnectionError, ErrorCode, FrameType, defaultWindowBytes } from './protocol.ts';
import type { Sender } from './sender.ts';

const connectionWindowBytes = 16 * 1024 * 1024;

export class ReceiveWindow {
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
      throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, 'more than the window of the connection');
    }
    if (this.#owedBytes < connectionWindowBytes >> 1) return;
    this.#sender.words(FrameType.WINDOW_UPDATE, 0, 0, this.#owedBytes);
    this.#owedBytes = 0;
  }
}
