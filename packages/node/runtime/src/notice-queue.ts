/**
 * A queue for the notices that a runtime reports at the moment something happens, as opposed to the notices that it
 * finds by polling. The kubelet records notices as Events.
 */
import { createAsyncQueue, type AsyncQueue } from '@flotilla/base';
import type { RuntimeNotice } from '@flotilla/cri';

/** Maximum number of notices that are buffered for one reader. A healthy kubelet never reaches this limit. */
const queueCapacity = 1000;

export interface NoticeQueue {
  tell(notice: RuntimeNotice): void;
  /**
   * Yields the notices that are reported from now on, merged with the polled notices from `found`. Ends when the signal
   * is aborted.
   */
  read(signal: AbortSignal, found?: AsyncIterable<RuntimeNotice>): AsyncIterable<RuntimeNotice>;
}

export function createNoticeQueue(): NoticeQueue {
  const readers = new Set<AsyncQueue<RuntimeNotice>>();
  return {
    tell(notice) {
      for (const reader of readers) reader.push(notice);
    },
    read(signal, found) {
      const reader = createAsyncQueue<RuntimeNotice>(queueCapacity);
      const end = (error?: unknown): void => {
        readers.delete(reader);
        if (error instanceof Error) reader.fail(error);
        else reader.end();
      };
      const pass = async (notices: AsyncIterable<RuntimeNotice>): Promise<void> => {
        for await (const notice of notices) reader.push(notice);
      };
      readers.add(reader);
      signal.addEventListener('abort', () => end(), { once: true });
      if (found) pass(found).then(() => end(), end);
      return reader;
    },
  };
}
