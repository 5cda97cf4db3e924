/** Type declarations for the CRC-32C module of the `crc-32` package, which ships types only for plain CRC-32. */
declare module 'crc-32/crc32c.js' {
  const crc32c: {
    /** Returns the CRC-32C of the bytes as a signed 32-bit integer. */
    buf(bytes: Uint8Array): number;
  };
  export default crc32c;
}
