import { RpcError, StatusCode } from '@flotilla/wire';
import t from 'tap';
import { toOperatingError } from '../dist/errors.js';

t.test('an oversized request has one code, whether the store or its gRPC server refuses it', (t) => {
  for (const error of [
    new RpcError(StatusCode.INVALID_ARGUMENT, 'etcdserver: request is too large'),
    new RpcError(StatusCode.RESOURCE_EXHAUSTED, 'grpc: received message larger than max (5000008 vs. 2097152)'),
  ])
    t.equal(toOperatingError(error).code, 'ETCD_REQUEST_TOO_LARGE');
  t.end();
});
