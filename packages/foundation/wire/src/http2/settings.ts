/** Parses the payload of an HTTP/2 SETTINGS frame into the settings that this implementation uses. */
import { ConnectionError, ErrorCode, SettingId, defaultMaxFrameBytes, maxWindowBytes } from './protocol.ts';

export interface PeerSettings {
  readonly tableBytes: number | undefined;
  readonly initialWindowBytes: number | undefined;
  readonly maxFrameBytes: number | undefined;
  readonly maxConcurrentStreams: number | undefined;
}

const largestFrameBytes = 0xff_ffff;

/**
 * Parses and validates a SETTINGS payload.
 * @throws ConnectionError if a setting has an invalid value
 */
export function readSettings(payload: Buffer): PeerSettings {
  const values = new Map<number, number>();
  for (let at = 0; at < payload.length; at += 6) {
    const [id, value] = [payload.readUInt16BE(at), payload.readUInt32BE(at + 2)];
    check(id, value);
    values.set(id, value);
  }
  return {
    tableBytes: values.get(SettingId.HEADER_TABLE_SIZE),
    initialWindowBytes: values.get(SettingId.INITIAL_WINDOW_SIZE),
    maxFrameBytes: values.get(SettingId.MAX_FRAME_SIZE),
    maxConcurrentStreams: values.get(SettingId.MAX_CONCURRENT_STREAMS),
  };
}

function check(id: number, value: number): void {
  if (id === SettingId.INITIAL_WINDOW_SIZE && value > maxWindowBytes) {
    throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, 'initial window size too large');
  }
  const refused =
    (id === SettingId.ENABLE_PUSH && value > 1) ||
    (id === SettingId.MAX_FRAME_SIZE && (value < defaultMaxFrameBytes || value > largestFrameBytes));
  if (refused) throw new ConnectionError(ErrorCode.PROTOCOL_ERROR, `invalid value ${value} for setting ${id}`);
}
