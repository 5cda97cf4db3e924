/** Reads the answers that contain key-value pairs: those of ranges, and those of the writes that ask for some. */
import { type JobCall, type Reading, pieceBytes, workOf } from '@flotilla/mvcc';
import { Encoded, Paced, StatusCode, largestMessageBytes } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { createHeaderEncoder, requireAnswer } from './response-header.ts';

const tooLarge = 'the response exceeds the limit of 2 GiB: ask for fewer keys, or read them in pages';

/**
 * Returns the response that a reading produces, and releases its pin when the response has been sent.
 * @throws RpcError if the request is rejected, the response is too large, or the call ends
 */
export type Answerer = (reading: Reading, call: JobCall) => Promise<Encoded | Paced>;

export function createAnswerer(member: Member): Answerer {
  const headerOf = createHeaderEncoder(member);
  return async (reading, call) => {
    const job = member.machine.scheduler.start(reading, call);
    let paced: Paced | undefined;
    try {
      const measuring = reading.measure(headerOf, largestMessageBytes);
      let step = measuring.next();
      for (; step.done !== true; step = measuring.next()) await job.pause();
      const length = requireAnswer(step.value).response;
      if (length > largestMessageBytes) throw job.failure(StatusCode.RESOURCE_EXHAUSTED, tooLarge);
      if (length > pieceBytes || workOf.copy(length) > reading.slice.left) await job.pause();
      if (length > pieceBytes) {
        paced = new Paced(length, (sink) => job.send(reading.pieces(pieceBytes), sink).finally(() => job.close()));
        return paced;
      }
      const pieces: Uint8Array[] = [];
      for (const next of reading.pieces(pieceBytes)) {
        if (next) pieces.push(...next);
        else await job.pause({ isFirst: true });
      }
      return new Encoded(...pieces);
    } finally {
      if (!paced) job.close();
    }
  };
}
