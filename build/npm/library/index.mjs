import "./index.cjs";

// Without these names, an import would fail before the explanation in index.cjs could be thrown.
export let RaftClient, RaftError, isClusterReplaced, isRaftError;
export let formatKeyFile, generateKey, parseKeyFile, unauthenticatedKey;
