# Runs in the guest: sets up the other units as their pages say, and starts each. Those for backups, Docker and
# Proxmox VE also do their work once.

token() { levee token create "$1" --role "$2" --expires 365d | install -D -m 0600 -o "$3" /dev/stdin "$4"; }
CLUSTER=LEVEE_CLUSTER=https://127.0.0.1:7400

levee volume create small --size 16M --copies 1
levee schedule create nightly small --at '0 3 * * *' --keep-daily 7 --backup
token backup operator levee /etc/levee/backup.token
levee backup init /srv/backups
chown -R levee: /srv/backups
printf '%s\n' LEVEE_REPOSITORY=/srv/backups LEVEE_TOKEN_FILE=/etc/levee/backup.token |
    install -m 0600 /dev/stdin /etc/levee/repository.env
levee schedule run nightly
systemctl start levee-backup
LEVEE_REPOSITORY=/srv/backups levee backup list | grep small@

token meta-backup admin levee-meta /etc/levee/meta-backup.token
printf '%s\n' $CLUSTER LEVEE_TOKEN_FILE=/etc/levee/meta-backup.token >/etc/levee/meta-backup.env
systemctl start levee-meta-backup
test -s /var/lib/levee-meta-backup/metadata.backup

token freeze operator root /etc/levee/freeze.token
echo LEVEE_TOKEN_FILE=/etc/levee/freeze.token >/etc/levee/freeze.env
systemctl start levee-freeze

levee project create docker
(umask 077 && levee token create docker --role operator --project docker --expires 365d >/etc/levee/docker.token)
echo LEVEE_TOKEN_FILE=/etc/levee/docker.token >/etc/levee/docker.env
systemctl enable --now levee-docker
plugin() {
    curl -sS --unix-socket /run/docker/plugins/levee.sock "http://localhost/VolumeDriver.$1" -d "$2" >/run/response
    jq -e '(.Err // "") == ""' /run/response >/dev/null || { cat /run/response && false; }
}
plugin Create '{"Name": "v", "Opts": {"size": "64M", "copies": "1"}}'
plugin Mount '{"Name": "v", "ID": "one"}'
# The host has to see the mount, despite the unit's hardening.
mountpoint "$(jq -r .Mountpoint /run/response)"
plugin Unmount '{"Name": "v", "ID": "one"}'

token proxmox operator root /etc/pve/priv/levee.token
systemctl enable --now levee-proxmox
fio --name=nbd --ioengine=nbd --uri='nbd+unix:///small?socket=/run/levee-proxmox.sock' --rw=randwrite --size=1M \
    --verify=crc32c --verify_state_save=0

levee replication certificates pki site-a 127.0.0.1
install -D -m 0600 -o levee-replicator -t /etc/levee/replication pki/site-a/*
token replicator operator levee-replicator /etc/levee/replicator.token
printf '%s\n' $CLUSTER LEVEE_TOKEN_FILE=/etc/levee/replicator.token 'LEVEE_REPLICATOR_OPTIONS=--listen 127.0.0.1:7470' \
    >/etc/levee/replicator.env
systemctl enable --now levee-replicator

systemctl enable --now levee-{backup,meta-backup,freeze}.timer
