/** Help paragraphs that `raft restore` and `raft recover` share. */

/**
 * Returns what users must know about a cluster that is created from another cluster's log.
 *
 * @param kind - How the new cluster is created.
 * @param source - What the log is taken from, such as "the backup".
 */
export function successorNotes(kind: "restored" | "recovered", source: string): readonly string[] {
  return [
    `Everything that the original cluster did after the last entry in ${source} is lost. Work from that lost period can therefore be repeated: a retried request is appended again, a \`raft once\` job can run again, and a \`raft consume\` consumer resumes from the older offset in ${source}.`,
    `State machines return to their state at the end of ${source}. Running replicas stop, so their programs must connect again. If ${source} lacks a part of a state machine, the command names it first. That state machine accepts no replicas until you remove it with \`raft state-machine delete\`.`,
    `In the ${kind} cluster, the indexes of new entries jump to a number of 15 or 16 digits, which comes from this machine's clock. The jump avoids reusing the indexes of lost entries, even if you restore or recover the same log twice. The command fails if the clock is earlier than the last entry in ${source}.`,
    `Programs may still hold locks that the original cluster granted and the ${kind} cluster does not know about. To let those locks expire, the ${kind} cluster does not grant locks immediately. For example, a request with --ttl 30s is granted no earlier than 30 s after you ran this command. The same delay applies to consumers.`,
    `Two programs could hold the same lock at once, one in the original cluster and one in the ${kind} cluster. This can happen if the original cluster is still running, or if the old holder used a longer --ttl than the new holder. In those cases, stop the old holder yourself first.`,
    `Fencing tokens and the revisions of the key-value store follow the indexes, so they are higher than all that were issued before this command. The exceptions are a wrong clock at this or an earlier restore or recovery, and a cluster that has averaged over 4 million entries per second since then. If a token is lower, a resource that checks tokens rejects the new lock holder until you reset the highest token that the resource has stored.`,
    `The ${kind} cluster has a new cluster ID, so its backups need a new directory. It does not inherit the retention policy; set the policy again with \`raft retention\`.`,
  ];
}
