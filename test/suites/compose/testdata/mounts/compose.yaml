services:
  app:
    image: busybox
    command: sleep 1000
    stop_signal: SIGKILL
    shm_size: 100mb
    tmpfs:
      - /mnt/scratch:size=1M,mode=1700
    volumes:
      - ./site:/mnt/site:ro
      - ./site/index.html:/mnt/first:ro
      - ./site/index.html:/mnt/second:ro,Z
      - ./data:/mnt/data
      - named:/mnt/named
      - named:/mnt/readable:ro
      - /mnt/anonymous

volumes:
  named:
