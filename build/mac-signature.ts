/**
 * Re-signs a macOS executable.
 *
 * macOS compares each page that it loads with a hash in the file's code signature, and kills the
 * process if they differ. For Intel Macs, the bundler embeds our program in the Bun runtime but
 * leaves a signature in which some hashes no longer match.
 *
 *     Mach-O header, load commands | segments ... | __LINKEDIT ... | signature
 *                                                                  ^ all bytes before this are signed
 */
import { createHash } from "node:crypto";

const LC_SEGMENT_64 = 0x19;
const LC_CODE_SIGNATURE = 0x1d;
const HEADER_BYTES = 32;

const SUPER_BLOB = 0xfade0cc0;
const SUPER_BLOB_BYTES = 20;
const CODE_DIRECTORY = 0xfade0c02;
const CODE_DIRECTORY_BYTES = 88;
/** The first version of the code directory that records the location of the executable segment. */
const CODE_DIRECTORY_VERSION = 0x20400;
/**
 * Marks the signature as ad hoc (without a certificate) and linker-generated, so that `codesign`
 * may replace it.
 */
const FLAGS = 0x20002;
const MAIN_BINARY = 1n;
const SHA256 = 2;
const HASH_BYTES = 32;
const PAGE_BITS = 12;
const PAGE_BYTES = 1 << PAGE_BITS;
/** The default program identifier that linkers write. */
const IDENTIFIER = "a.out\0";

/**
 * Returns a copy of a 64-bit Mach-O executable with a new, valid ad hoc signature.
 *
 * @throws {Error} If the file has no text segment, link-edit segment or existing signature.
 */
export function signMacExecutable(file: Uint8Array): Uint8Array {
  const commands = new Map(loadCommands(file));
  const [text, linkEdit, signature] = ["__TEXT", "__LINKEDIT", LC_CODE_SIGNATURE].map((name) => {
    const offset = commands.get(name);
    if (offset === undefined)
      throw new Error(`cannot sign the macOS executable: it has no ${name}`);
    return offset;
  }) as [number, number, number];
  const original = new DataView(file.buffer, file.byteOffset, file.byteLength);
  const signedBytes = original.getUint32(signature + 8, true);
  const pages = Math.ceil(signedBytes / PAGE_BYTES);
  const hashesOffset = CODE_DIRECTORY_BYTES + IDENTIFIER.length;
  const directoryBytes = hashesOffset + pages * HASH_BYTES;
  const signatureBytes = SUPER_BLOB_BYTES + directoryBytes;

  const signed = new Uint8Array(signedBytes + signatureBytes);
  signed.set(file.subarray(0, signedBytes));
  const view = new DataView(signed.buffer);
  // Update the load commands before hashing, because they are part of the first signed page.
  const linkEditBytes = signed.length - Number(view.getBigUint64(linkEdit + 40, true));
  const linkEditPages = Math.ceil(linkEditBytes / PAGE_BYTES);
  view.setBigUint64(linkEdit + 32, BigInt(linkEditPages * PAGE_BYTES), true);
  view.setBigUint64(linkEdit + 48, BigInt(linkEditBytes), true);
  view.setUint32(signature + 12, signatureBytes, true);

  const directory = signedBytes + SUPER_BLOB_BYTES;
  const superBlob = [SUPER_BLOB, signatureBytes, 1, 0, SUPER_BLOB_BYTES];
  const fields = [CODE_DIRECTORY, directoryBytes, CODE_DIRECTORY_VERSION, FLAGS, hashesOffset]
    .concat([CODE_DIRECTORY_BYTES, 0, pages, signedBytes])
    .concat((HASH_BYTES << 24) | (SHA256 << 16) | PAGE_BITS);
  for (const [at, value] of [...superBlob, ...fields].entries())
    view.setUint32(signedBytes + 4 * at, value);
  view.setBigUint64(directory + 64, view.getBigUint64(text + 40, true));
  view.setBigUint64(directory + 72, view.getBigUint64(text + 48, true));
  view.setBigUint64(directory + 80, MAIN_BINARY);
  signed.set(new TextEncoder().encode(IDENTIFIER), directory + CODE_DIRECTORY_BYTES);
  for (let page = 0; page < pages; page += 1) {
    const end = Math.min((page + 1) * PAGE_BYTES, signedBytes);
    const hash = createHash("sha256")
      .update(signed.subarray(page * PAGE_BYTES, end))
      .digest();
    signed.set(hash, directory + hashesOffset + page * HASH_BYTES);
  }
  return signed;
}

/**
 * Yields a key and the file offset of each load command. The key is the name of a segment, or the
 * numeric type of any other command.
 */
function* loadCommands(file: Uint8Array): Iterable<[string | number, number]> {
  const view = new DataView(file.buffer, file.byteOffset, file.byteLength);
  let offset = HEADER_BYTES;
  for (let remaining = view.getUint32(16, true); remaining > 0; remaining -= 1) {
    const command = view.getUint32(offset, true);
    const name = new TextDecoder()
      .decode(file.subarray(offset + 8, offset + 24))
      .replace(/\0.*$/, "");
    yield [command === LC_SEGMENT_64 ? name : command, offset];
    offset += view.getUint32(offset + 4, true);
  }
}
