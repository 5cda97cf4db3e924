/**
 * Implements three calls of containerd's native API that CRI lacks: reading a container's OCI spec, changing that spec,
 * and sending a signal. The messages have only a few fields, so they are encoded by hand with their published protobuf
 * field numbers.
 */
import { type Channel, connectService } from '@flotilla/wire';

export interface NativeApi {
  /** Returns the container's OCI spec, as JSON. */
  readSpec(id: string): Promise<string>;
  /** Replaces the container's OCI spec. This has an effect only before the container is started. */
  writeSpec(id: string, spec: string): Promise<void>;
  /** Sends a signal to the container's main process. */
  kill(id: string, signal: number): Promise<void>;
}

const specTypeUrl = 'types.containerd.io/opencontainers/runtime-spec/1/Spec';
const wireTypes = { varint: 0, delimited: 2 };

const verbatim = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => Buffer.from(bytes) };
const method = (path: string) =>
  ({ kind: 'unary', path: `/containerd.services.${path}`, request: verbatim, response: verbatim }) as const;
const service = {
  Get: method('containers.v1.Containers/Get'),
  Update: method('containers.v1.Containers/Update'),
  Kill: method('tasks.v1.Tasks/Kill'),
};

/**
 * Creates a client for containerd's native API on the given channel. Its methods reject with an RpcError on failure.
 */
export function connectNativeApi(channel: Channel): NativeApi {
  const client = connectService(channel, service);
  const options = { metadata: { 'containerd-namespace': 'k8s.io' } };
  return {
    async readSpec(id) {
      const container = readField(await client.Get(field(1, id), options), 1);
      return readField(readField(container, 5), 2).toString();
    },
    async writeSpec(id, spec) {
      const container = field(1, field(1, id), field(5, field(1, specTypeUrl), field(2, spec)));
      await client.Update(Buffer.concat([container, field(2, field(1, 'spec'))]), options);
    },
    async kill(id, signal) {
      await client.Kill(Buffer.concat([field(1, id), varint((3 << 3) | wireTypes.varint), varint(signal)]), options);
    },
  };
}

function varint(value: number): Buffer {
  return value < 0x80 ? Buffer.of(value) : Buffer.concat([Buffer.of((value & 0x7f) | 0x80), varint(value >>> 7)]);
}

/**
 * Encodes a length-delimited protobuf field. `parts` is either a string value or the encoded fields of a nested
 * message.
 */
function field(number: number, ...parts: readonly (string | Buffer)[]): Buffer {
  const content = Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)));
  return Buffer.concat([varint((number << 3) | wireTypes.delimited), varint(content.length), content]);
}

/**
 * Returns the bytes of a length-delimited protobuf field (a string or a nested message), or an empty buffer if the
 * field is absent.
 */
function readField(message: Buffer, number: number): Buffer {
  let offset = 0;
  const readVarint = (): number => {
    const byte = message.readUInt8(offset++);
    return byte < 0x80 ? byte : (byte & 0x7f) + 0x80 * readVarint();
  };
  while (offset < message.length) {
    const [tag, value] = [readVarint(), readVarint()];
    if ((tag & 7) !== wireTypes.delimited) continue;
    if (tag >> 3 === number) return message.subarray(offset, offset + value);
    offset += value;
  }
  return Buffer.alloc(0);
}
