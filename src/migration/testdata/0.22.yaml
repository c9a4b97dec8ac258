tagOwners:
  tag:web: [alice]
acls:
  - {action: accept, src: [alice], dst: ["*:*"]}
