# The Docker plugin and its page; a part of tests/e2e/containers/containers-test.

PAGE=$ROOT/docs/integrations/docker.md
INSTEAD=([/etc/levee]=$WORK ['systemctl enable --now levee-docker']=start_plugin)

call() { curl -s --unix-socket /run/docker/plugins/levee.sock -d "${2:-}" "http://plugin/$1"; }
with_data() { docker run --rm --volume data:/data busybox "$@"; }
start_holder() { silently docker run --detach --name holder --stop-signal KILL --volume data:/data busybox sleep 600; }

start_plugin() {
    env "$(cat docker.env)" levee docker-plugin --node node-1 &
    plugin=$!
    wait_for 60 'the plugin' silently call Plugin.Activate
}

kill_job() {
    kill -KILL "$1"
    wait "$1" 2>/dev/null || true
}

finish_page() {
    follow 'Clone a volume' 'Remove volumes'
    followed_all
    kill "$dockerd" "$plugin"
    wait "$dockerd" "$plugin"
}

start_dockerd --storage-driver=vfs
tar -C busybox -c . | silently docker import - busybox
follow 'Start the plugin' 'Use a volume'
wait_for 60 'the volume to be released' is_detached docker:data
if [ -n "${FAST:-}" ]; then
    finish_page
    return
fi

step 'wrong requests change nothing'
silently levee volume create docker:guest --size 16M
refused 'not an option' docker volume create --driver levee --opt project=default wrong
refused 'huge' docker volume create --driver levee --opt size=huge wrong
refused "not Docker's" docker volume create --driver levee guest
refused 'another plugin' levee docker-plugin
for request in 'Remove {"Name":"guest"}' 'Mount {"Name":"guest"}' 'Create {"Name":"../x"}' 'Create {"Name":"a:b"}' \
    'Mount {"Name":"data","ID":"/../../x"}' 'Get {'; do
    call "VolumeDriver.${request% *}" "${request#* }" | silently jq -en 'input.Err | length > 0'
done
equal "$(docker volume ls -q)" data

step 'a container keeps its volume while the plugin and the storage daemon are killed'
start_holder
kill_job "$plugin"
silently levee down --kill node-1
silently levee up --detach node-1
docker exec holder sh -c 'echo one > /data/log && sync -f /data'
start_plugin
equal "$(with_data ls /data | xargs)" 'greeting log'
mountpoint -q /run/levee-docker/levee/data/data

step 'a copy out of the container does not end its use, nor does a container with /run keep another volume'
docker cp holder:/data/log copied
equal "$(call VolumeDriver.Path '{"Name":"data"}' | jq -r .Mountpoint)" /run/levee-docker/levee/data/data
silently docker volume create --driver levee --opt size=32M other
silently docker run --detach --name brief --stop-signal KILL --volume other:/data busybox sleep 600
silently docker run --detach --name agent --stop-signal KILL --volume /run:/host busybox sleep 600
silently docker rm --force brief
silently docker volume rm other
silently docker rm --force agent

step 'dockerd is killed under a container that has written'
docker exec holder sh -c 'echo two >> /data/log'
kill_job "$dockerd"
start_dockerd --storage-driver=vfs --live-restore
equal "$(with_data cat /data/log | xargs)" 'one two'
silently docker rm --force holder
wait_for 60 'the volume to be released' is_detached docker:data

step 'a container that outlives its dockerd keeps its volume'
start_holder
kill_job "$dockerd"
start_dockerd --storage-driver=vfs --live-restore
with_data true
docker exec holder sh -c 'echo three >> /data/log && sync -f /data'
silently docker rm --force holder
wait_for 60 'the volume to be released' is_detached docker:data

step 'a lost unmount, and an attachment from before a crash of the host, do not keep the volume'
silently call VolumeDriver.Mount '{"Name":"data","ID":"lost"}'
silently levee unmount docker:data
silently levee volume attach docker:data --node node-1
equal "$(with_data cat /data/log | xargs)" 'one two three'
wait_for 60 'the volume to be released' is_detached docker:data

finish_page
