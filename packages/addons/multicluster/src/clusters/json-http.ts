/** This file has functions with which the hub and the agent read and write JSON bodies with Node's HTTP module. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { badRequest } from '@flotilla/api';
import { errorMessageOf, readBytes, parseExactJson, stringifyExactJson } from '@flotilla/base';

export function sendJson(response: ServerResponse, code: number, body: unknown): void {
  const text = `${stringifyExactJson(body)}\n`;
  response.writeHead(code, { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) }).end(text);
}

/**
 * Reads the body of an HTTP message as a string.
 * @throws ApiError BadRequest if the body is larger than `maxBytes`
 */
export async function readBody(message: IncomingMessage, maxBytes: number): Promise<string> {
  const tooLarge = (): Error => badRequest(`the body is larger than ${maxBytes} bytes`);
  return (await readBytes(message, maxBytes, tooLarge)).toString();
}

/**
 * Reads the body of an HTTP message and parses it as JSON.
 * @throws ApiError BadRequest if the body is larger than 256 KiB or is not JSON
 */
export async function readJson(message: IncomingMessage): Promise<unknown> {
  const text = await readBody(message, 256 * 1024);
  try {
    return parseExactJson(text);
  } catch (error) {
    throw badRequest(`the body is not JSON: ${errorMessageOf(error)}`);
  }
}
