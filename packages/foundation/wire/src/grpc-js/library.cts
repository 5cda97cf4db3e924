/**
 * Loads `@grpc/grpc-js` on first use. Together with Node's `http2` it is slow to load, and most processes never need
 * it.
 */
type Library = typeof import('@grpc/grpc-js', { with: { 'resolution-mode': 'require' } });

const library = (): Library => require('@grpc/grpc-js') as Library;

export = { library };
