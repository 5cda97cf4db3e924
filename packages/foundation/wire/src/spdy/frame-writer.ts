/**
 * Writes the frames of a SPDY session to its connection, in order and with backpressure. The small data frames of one iteration of the event
 * loop are written together, because each write costs a TLS record and a system call here and at every later hop.
 */
import type { Writable } from 'node:stream';
import { atIterationEnd, countSpentBytes } from '@flotilla/base';

/**
 * Frames are normally batched until the end of the event loop iteration. They are written earlier once they add up to
 * this many bytes.
 */
const batchMaxBytes = 64 * 1024;

/**
 * Writes SPDY frames to a connection. `send` and `sendSoon` both resolve when the connection can accept more data.
 * Frames for a closed connection are dropped.
 */
export interface FrameWriter {
  /** Writes a frame now, after all earlier ones. */
  send(frame: Buffer): Promise<void>;
  /** Writes a frame by the end of this iteration of the event loop. */
  sendSoon(frame: Buffer): Promise<void>;
  /** Immediately writes the frames that `sendSoon` has queued. */
  flush(): void;
}

export function createFrameWriter(connection: Writable): FrameWriter {
  const batch: Buffer[] = [];
  let batchBytes = 0;
  const drainWaiters: (() => void)[] = [];
  const wakeSenders = (): void => {
    for (const wake of drainWaiters.splice(0)) wake();
  };
  connection.on('drain', wakeSenders).on('close', wakeSenders);

  const flush = (): void => {
    const frames = batch.splice(0);
    countSpentBytes(batchBytes);
    batchBytes = 0;
    if (frames.length === 0 || connection.destroyed || connection.writableEnded) return;
    connection.write(frames.length === 1 ? frames[0] : Buffer.concat(frames));
  };
  const add = async (frame: Buffer, flushAtBytes: number): Promise<void> => {
    batch.push(frame);
    batchBytes += frame.length;
    if (batchBytes >= flushAtBytes) flush();
    else if (batch.length === 1) atIterationEnd(flush);
    if (connection.writableNeedDrain) await new Promise<void>((resolve) => void drainWaiters.push(resolve));
  };
  return { send: (frame) => add(frame, 0), sendSoon: (frame) => add(frame, batchMaxBytes), flush };
}
