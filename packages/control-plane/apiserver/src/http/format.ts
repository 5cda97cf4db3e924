/** Defines the response encodings that clients can request: JSON, YAML and protobuf. */
import { stringifyExactJson } from '@flotilla/base';
import { encodeProtobuf, encodeWatchFrame, hasProtobuf, objectJson } from '@flotilla/api';
import { jsonType } from './exchange.ts';

const protobufType = 'application/vnd.kubernetes.protobuf';

/** Any value with an apiVersion and kind, such as an object, a list, a Table or a Status. */
export interface Typed {
  readonly apiVersion?: string | undefined;
  readonly kind?: string | undefined;
}

export interface Format {
  readonly contentType: string;
  /** The content type of a watch. */
  readonly streamType: string;
  /** Returns true if values of this apiVersion and kind can be encoded in this format. */
  has(type: Typed): boolean;
  encode(value: Typed): Buffer | string;
  /** Encodes one watch event. */
  frame(type: string, value: Typed): Buffer;
}

export const json: Format = {
  contentType: jsonType,
  streamType: jsonType,
  has: () => true,
  encode: (value) => `${objectJson(value)}\n`,
  frame: (type, object) => Buffer.from(`${stringifyExactJson({ type, object })}\n`),
};

/** YAML is served as JSON, which is valid YAML. */
export const yaml: Format = { ...json, contentType: 'application/yaml' };

export const protobuf: Format = {
  contentType: protobufType,
  streamType: `${protobufType};stream=watch`,
  has: hasProtobuf,
  encode: encodeProtobuf,
  frame: encodeWatchFrame,
};
