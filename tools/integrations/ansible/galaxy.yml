namespace: levee
name: storage
version: 0.5.0
description: Volumes, snapshots, nodes and disks of a Levee cluster
readme: README.md
authors: [The Levee authors]
license: [Apache-2.0]
tags: [storage]
build_ignore: [tests]
