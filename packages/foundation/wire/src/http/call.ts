/** Connects an HTTP/2 stream that carries a plain HTTP request (not a gRPC call) to an HTTP handler. */
import type { Http2Stream, StreamReceiver } from '../http2/stream.ts';
import type { HttpHandler } from '../rpc/http-exchange.ts';
import { type HttpHead, Http2Request } from './request.ts';
import { Http2Response } from './response.ts';

export function openHttpCall(stream: Http2Stream, head: HttpHead, handler: HttpHandler): StreamReceiver {
  const request = new Http2Request(stream, head);
  const response = new Http2Response(stream, head.method);
  stream.onOver = () => response.leave();
  const receiver: StreamReceiver = {
    onData: (bytes, start, end) => request.receive(bytes.subarray(start, end)),
    onEnd: () => request.finish(),
    onClosed() {
      if (!request.complete) request.destroy();
      response.destroy();
    },
    onWritable: () => response.ensureCapacity(),
  };
  stream.receiver = receiver;
  handler(request, response);
  return receiver;
}
