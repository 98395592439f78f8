/**
 * Finds the items in the JSON of a list of keys, and recognizes the program that has printed it.
 * Performs no I/O.
 *
 *     raft kv list --json    {"keys": [{"key": TEXT, "value": TEXT}]}
 *     consul kv export       [{"key": TEXT, "flags": 0, "value": BASE64}]
 *     etcdctl get -w json    {"kvs": [{"key": BASE64, "value": BASE64}]}
 *
 * Only the names of fields decide. The look of a value never does, because "blue" is valid base64.
 */

import { type JSONPath, type JSONVisitor, visit } from "jsonc-parser";
import { quoted } from "../../../base/text.ts";
import { truncateToWidth } from "../../../diagnostics/terminal-width.ts";
import { BARE_LIST_REMEDY, KeyListError, LIST_FORM, MAX_SHOWN_COLUMNS } from "./list-errors.ts";
import { explainSyntaxError } from "./list-syntax.ts";

/** The deepest nesting of objects and arrays, which bounds the recursion. A list needs three. */
const MAX_DEPTH = 100;

/** An object of parsed JSON. A field that is null counts as absent, because `jq` writes it so. */
export type JsonObject = Readonly<Record<string, unknown>>;

/** The program whose format a list has. */
export type ListFormat = "raft" | "consul" | "etcd";

/** The signs that the items of a list may not be all the keys of its prefix. */
export interface Omissions {
  /** True if a limit has cut the list, so that it is only one page of its prefix. */
  readonly isCut: boolean;
  /** True if the list was made with a start or an end, as the last page of a prefix is. */
  readonly isPartial: boolean;
  /** The first field beside the items that holds an array or an object, and so may hold more. */
  readonly unreadField: string | null;
}

const NO_OMISSIONS: Omissions = { isCut: false, isPartial: false, unreadField: null };

/** The items of a list, which have not been checked yet. */
interface ListItems {
  readonly format: ListFormat;
  readonly items: readonly unknown[];
  readonly omissions: Omissions;
}

/** A list whose items have not been checked yet. */
export interface ListJson extends ListItems {
  /** The text of the field "prefix", or null if the list has none. */
  readonly prefix: string | null;
}

/**
 * Parses the text of a list.
 *
 * @throws {KeyListError} If the text is not JSON, or has none of the three formats.
 */
export function parseListJson(text: string): ListJson {
  // Check first. The runtime collects the check's garbage far later once the heap is large.
  checkJson(text);
  const json: unknown = JSON.parse(text);
  const fields = isObject(json) ? json : {};
  const prefix = typeof fields["prefix"] === "string" ? fields["prefix"] : null;
  if (!Array.isArray(json)) return { ...recognizeObject(fields), prefix };
  if (json.length === 0 || anyHas(json, "flags"))
    return { ...consulList(json, NO_OMISSIONS), prefix };
  throw new KeyListError(
    'the JSON is an array without Consul\'s "flags", so its values could be text or base64',
    BARE_LIST_REMEDY,
  );
}

/** Reports whether a value of parsed JSON is an object. */
export function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Reports whether an object has a field, and that field is not null. */
export function has(object: JsonObject, field: string): boolean {
  return (object[field] ?? null) !== null;
}

function anyHas(items: readonly unknown[], field: string): boolean {
  return items.some((item) => isObject(item) && has(item, field));
}

function recognizeObject(json: JsonObject): ListItems {
  const { keys, kvs, error } = json;
  const omissions = findOmissions(json, has(json, "kvs") ? ["kvs", "header"] : ["keys"]);
  if (has(json, "keys") && has(json, "kvs"))
    throw new KeyListError('the JSON has both "keys" and "kvs"', "Import each list separately.");
  if (Array.isArray(kvs)) return etcdList(kvs, omissions);
  if (Array.isArray(keys))
    return anyHas(keys, "flags")
      ? consulList(keys, omissions)
      : { format: "raft", items: keys, omissions };
  if (typeof error === "string")
    throw new KeyListError(
      `the input is not a list, but the error of a command: ${quoted(error.split("\n")[0]!)}`,
      "Run that command again.",
    );
  if (has(json, "header") && !has(json, "kvs"))
    throw new KeyListError(
      'the JSON has no list named "kvs", so etcd has returned no keys',
      "Check the key or the prefix, and run 'etcdctl get --prefix PREFIX -w json' again.",
    );
  throw new KeyListError('the JSON has no list named "keys"', LIST_FORM);
}

function findOmissions(json: JsonObject, knownFields: readonly string[]): Omissions {
  const isUnread = (field: string): boolean =>
    !knownFields.includes(field) && has(json, field) && typeof json[field] === "object";
  return {
    isCut: has(json, "next") || has(json, "nextBase64") || json["more"] === true,
    isPartial: json["partial"] === true,
    unreadField: Object.keys(json).find(isUnread) ?? null,
  };
}

function consulList(items: readonly unknown[], omissions: Omissions): ListItems {
  if (items.length > 0 && !anyHas(items, "value"))
    throw new KeyListError("no item of Consul's list has a value", LIST_FORM);
  return { format: "consul", items, omissions };
}

function etcdList(items: readonly unknown[], omissions: Omissions): ListItems {
  // etcd omits an empty value, so only a list as a whole shows that its values were left out.
  const hasValue = (item: unknown): boolean => isObject(item) && (item["value"] ?? "") !== "";
  if (items.length > 0 && !items.some(hasValue))
    throw new KeyListError(
      "no item of etcd's list has a value, as after --keys-only",
      `Run 'etcdctl get' without that option. If all values really are empty, convert the list with jq '{keys: [.kvs[] | {keyBase64: .key, value: "", lease}]}'.`,
    );
  return { format: "etcd", items, omissions };
}

/**
 * Throws at a syntax error, because the message of `JSON.parse` has no line, and may quote a
 * password. Also throws if an object has a field twice, because `JSON.parse` drops the first.
 * As for a repeated key, the same text or number twice is no mistake.
 */
function checkJson(text: string): void {
  /** The fields so far of each open object, innermost last. An open array is null. */
  const open: (Map<string, unknown> | null)[] = [];
  let field = "";
  let repetition: KeyListError | undefined;
  const handleValue = (value: unknown, line: number, getPath: () => JSONPath): void => {
    const fields = open.at(-1);
    if (repetition === undefined && fields?.has(field) === true && fields.get(field) !== value) {
      const path = getPath();
      const position = path[0] === "keys" || path[0] === "kvs" ? path[1] : path[0];
      const name = typeof position === "number" ? `item ${position + 1}` : "the JSON";
      repetition = new KeyListError(
        `${name} repeats the field ${quoted(truncateToWidth(field, MAX_SHOWN_COLUMNS))} in line ${line + 1}`,
        `Remove one of the two fields, or give each key an item of its own. ${LIST_FORM}`,
      );
    }
    fields?.set(field, value);
  };
  const begin = (
    fields: Map<string, unknown> | null,
    line: number,
    getPath: () => JSONPath,
  ): void => {
    // An object or an array equals no other value.
    handleValue({}, line, getPath);
    if (open.push(fields) > MAX_DEPTH)
      throw new KeyListError(`the JSON is nested more than ${MAX_DEPTH} levels deep`, LIST_FORM);
  };
  const visitor: JSONVisitor = {
    onObjectBegin: (_offset, _length, line, _column, getPath) => begin(new Map(), line, getPath),
    onArrayBegin: (_offset, _length, line, _column, getPath) => begin(null, line, getPath),
    onObjectProperty: (name) => void (field = name),
    onLiteralValue: (value, _offset, _length, line, _column, getPath) =>
      handleValue(value, line, getPath),
    onObjectEnd: () => void open.pop(),
    onArrayEnd: () => void open.pop(),
    onError: (code, offset) => {
      throw explainSyntaxError(text, code, offset);
    },
  };
  visit(text, visitor, { disallowComments: true });
  // A syntax error takes precedence, because it can make fields seem repeated.
  if (repetition !== undefined) throw repetition;
}
